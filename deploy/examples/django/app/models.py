from django.conf import settings
from django.db import models


class Member(models.Model):
    org = models.SlugField()
    user = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE)
    role = models.TextField()

    class Meta:
        unique_together = [("org", "user")]


class Document(models.Model):
    org = models.SlugField()
    text = models.TextField()
