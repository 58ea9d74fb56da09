import logging
from collections.abc import Callable
from functools import wraps
from typing import Any

import redis
from django.conf import settings
from django.http import HttpRequest, HttpResponse, JsonResponse

View = Callable[..., HttpResponse]

# The pool is safe for threads, and opens new connections after a fork.
client = redis.Redis.from_url(
    settings.GUARD_URL, decode_responses=True, socket_timeout=5, socket_connect_timeout=1
)


def authorize(tenant: str, operation: str, user: str) -> dict[str, Any]:
    """Return a node's decision, or raise a RedisError. A stale yes is no decision."""
    reply = client.execute_command("TENANTRY.AUTHORIZE", tenant, operation, user)
    answer = reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2]))
    # In RESP2, a no is 0. Compare it, because 0 is true in Ruby, Elixir, and Lua.
    answer["allowed"] = answer["allowed"] in (1, True)
    if answer["allowed"] and answer["freshness"] not in ("fresh", "provisional"):
        raise redis.RedisError("the yes is stale")
    return answer


def require(operation: str) -> Callable[[View], View]:
    """Run a view only after a yes. The parameter "org" of its URL names the tenant."""

    def decorate(view: View) -> View:
        @wraps(view)
        def guarded(request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
            if not request.user.is_authenticated:
                return JsonResponse({"error": "unauthenticated"}, status=401)
            try:
                answer = authorize(str(kwargs["org"]), operation, str(request.user.pk))
            except redis.RedisError as error:
                if str(error).startswith("tenant:"):  # no tenant can have this name
                    return JsonResponse({"error": "invalid_argument"}, status=400)
                logging.getLogger(__name__).warning("no decision: %s", error)
                return JsonResponse({"error": "unavailable"}, status=503)
            if answer["allowed"]:
                return view(request, *args, **kwargs)
            return JsonResponse({"error": "forbidden", "reasons": answer["reasons"]}, status=403)

        return guarded

    return decorate
