import os
import secrets

TENANTRY = {
    "nodes": os.getenv("TENANTRY_NODES", "http://127.0.0.1:7070").split(","),
    "token": os.getenv("TENANTRY_TOKEN"),
    "ca": os.getenv("TENANTRY_CA"),
}

# PGHOST, PGPORT, PGUSER, and PGPASSWORD name the server. The tests create the database test_app.
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": "app",
        "TEST": {"MIGRATE": False},
    }
}

INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "app",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "app.guard.RefusalMiddleware",
]
ROOT_URLCONF = "app.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY = secrets.token_hex()
