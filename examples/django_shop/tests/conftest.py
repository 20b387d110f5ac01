"""Fixtures for all tests."""

import pytest


@pytest.fixture
def server(pubsub_server_factory, settings):
    """A server with the production configuration, to which the application connects."""
    server = pubsub_server_factory(settings.BASE_DIR / "nats.conf")
    settings.NATS_URL = server.url
    return server


@pytest.fixture
def ann(transactional_db, django_user_model, settings):
    """A customer. Real transactions let ``on_commit`` run, and other threads see her."""
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
    return django_user_model.objects.create_user("ann", password="secret")
