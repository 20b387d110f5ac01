"""The web application, for ``runserver`` and gunicorn."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "mysite.settings")
application = get_wsgi_application()

# Only a process that serves requests imports this file. AppConfig.ready() would also run in the
# reloader, in the worker and in every other command.
if not settings.NATS_URL:
    from pubsub.embed import serve

    serve(settings.BASE_DIR / "nats.conf", store_dir=settings.BASE_DIR / "streams").start()
