from django.http import HttpRequest, HttpResponse
from django.urls import path

from .guard import require


@require("docs.write")
def write_document(request: HttpRequest, org: str) -> HttpResponse:
    return HttpResponse("ok")


urlpatterns = [path("<org>/docs", write_document)]
