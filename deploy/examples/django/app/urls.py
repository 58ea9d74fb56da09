from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.views.decorators.http import require_POST

from .guard import check, require
from .models import Document, Member


@require("docs.write")
def write_document(request: HttpRequest, org: str) -> HttpResponse:
    return HttpResponse("ok")


def read_document(request: HttpRequest, pk: int) -> HttpResponse:
    document = get_object_or_404(Document, pk=pk)
    check(request, document.org, "docs.read")
    return HttpResponse(document.text, content_type="text/plain; charset=utf-8")


# Without current, a removed manager would have up to 4 s to invite themselves back.
@require("members.invite", current=True)
def invite(request: HttpRequest, org: str) -> HttpResponse:
    user = get_object_or_404(User, username=request.POST.get("username"))
    role = request.POST.get("role")
    if role not in ("manager", "editor", "viewer"):
        return HttpResponse("unknown role", status=400)
    Member.objects.update_or_create(org=org, user=user, defaults={"role": role})
    return HttpResponse("ok")


urlpatterns = [
    path("<org>/docs", write_document),
    path("docs/<int:pk>", read_document),
    path("<org>/members", require_POST(invite)),
]
