"""A Django project in one file, with SQLite's default settings. It keeps its database in the working directory.

gunicorn serves `application`, and running the file is `manage.py`.
"""

import os

from django.conf import settings
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.db import models, transaction
from django.http import JsonResponse
from django.urls import path

settings.configure(
    SECRET_KEY="only-for-this-test",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.path.abspath("db.sqlite3")}},
    LOGGING={"version": 1, "handlers": {"stderr": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["stderr"]}, "disable_existing_loggers": False},
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions"],
)
application = get_wsgi_application()

# Models can be imported only after the setup above.
from django.contrib.auth.models import User  # noqa: E402
from django.contrib.sessions.models import Session  # noqa: E402


def note(request, key):
    """Stores the note as a session, beside a user of the same name, in one transaction."""
    with transaction.atomic():
        User.objects.create(username=key)
        Session.objects.create(session_key=key, session_data=request.body.decode(), expire_date=models.functions.Now())
    return JsonResponse({})


def notes(request):
    whole = Session.objects.filter(session_key__in=User.objects.values("username"))
    return JsonResponse(dict(whole.values_list("session_key", "session_data")))


urlpatterns = [path("notes", notes), path("notes/<key>", note)]

if __name__ == "__main__":
    execute_from_command_line()
