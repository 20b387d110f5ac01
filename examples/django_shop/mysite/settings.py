"""Settings. Those of Django itself suit development only."""

import os
from pathlib import Path

BASE_DIR = Path(__file__).resolve().parent.parent

# Without a URL, the web process embeds a server. A cluster's URLs are separated by commas.
NATS_URL = os.environ.get("NATS_URL", "")
if not NATS_URL:
    # The embedded server reads this variable, too.
    os.environ.setdefault("NATS_TOKEN", "development")
NATS_TOKEN = os.environ.get("NATS_TOKEN", "")
if not NATS_TOKEN:
    raise RuntimeError("Set NATS_TOKEN to the token of the server at NATS_URL.")

DEBUG = True
SECRET_KEY = "django-insecure-example"
TIME_ZONE = "UTC"
ROOT_URLCONF = "mysite.urls"
WSGI_APPLICATION = "mysite.wsgi.application"
LOGIN_URL = "login"
LOGIN_REDIRECT_URL = "orders"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "shop",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": BASE_DIR / "db.sqlite3",
        # Several processes write, and SQLite lets only such a transaction wait for its turn.
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},
    }
}
