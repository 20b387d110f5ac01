"""Fixtures for all tests."""

import pytest


@pytest.fixture(scope="session")
def shared_server(pubsub_session_server_factory, pytestconfig):
    return pubsub_session_server_factory(pytestconfig.rootpath / "streams.conf")


@pytest.fixture(autouse=True)
def server(shared_server, settings):
    """Each test has an empty queue, and none reaches the server of ``runserver``."""
    settings.NATS_URL = shared_server.url
    yield shared_server
    shared_server.reset()


@pytest.fixture
def ann(transactional_db, django_user_model, settings):
    """A customer. Real transactions let ``on_commit`` run, and other threads see her."""
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
    return django_user_model.objects.create_user("ann", password="secret")
