import logging
from collections.abc import Callable
from functools import wraps
from typing import Any, Optional

import tenantry
from django.conf import settings
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.utils.deprecation import MiddlewareMixin

View = Callable[..., HttpResponse]

# One client serves all threads, and the workers that fork from this process.
client = tenantry.Client(**settings.TENANTRY)


class Refusal(Exception):
    """Ends a request. RefusalMiddleware sends the response."""

    def __init__(self, status: int, **body: object) -> None:
        super().__init__(status, body)
        self.response = JsonResponse(body, status=status)


class RefusalMiddleware(MiddlewareMixin):
    def process_exception(self, request: HttpRequest, error: Exception) -> Optional[HttpResponse]:
        return error.response if isinstance(error, Refusal) else None


def check(
    request: HttpRequest, tenant: tenantry.Id, operation: str, *, current: bool = False
) -> tenantry.Decision:
    """Return only if the user may run the operation. Otherwise raise a Refusal."""
    if not request.user.is_authenticated:
        raise Refusal(401, error="unauthenticated")
    try:
        decision = client.authorize(tenant, operation, request.user.pk, current=current)
    except tenantry.InvalidArgument as error:
        raise Refusal(400, error="invalid_argument", message=str(error)) from error
    except tenantry.Error as error:
        logging.getLogger(__name__).warning("no decision: %s", error)
        raise Refusal(503, error="unavailable") from error
    if not decision.allowed:
        raise Refusal(403, error="forbidden", reasons=decision.reasons)
    return decision


def require(operation: str, *, current: bool = False) -> Callable[[View], View]:
    """Check before a synchronous view. The parameter "org" of its URL names the tenant."""

    def decorate(view: View) -> View:
        @wraps(view)
        def guarded(request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
            check(request, kwargs["org"], operation, current=current)
            return view(request, *args, **kwargs)

        return guarded

    return decorate
