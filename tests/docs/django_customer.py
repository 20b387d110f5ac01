"""Ann uses ``examples/django_shop`` in a terminal: ``order`` or ``collect``, then articles."""

import asyncio
import sys
from http.client import HTTPConnection
from http.cookies import SimpleCookie
from urllib.parse import urlencode

import nats

PATIENCE = 60
COOKIES = SimpleCookie()


def open_connection():
    connection = HTTPConnection("127.0.0.1", 8000, timeout=PATIENCE)
    connection.connect()
    return connection


def request(connection, path, **form):
    headers = {
        "Cookie": "; ".join(f"{name}={each.value}" for name, each in COOKIES.items()),
        "Content-Type": "application/x-www-form-urlencoded",
    }
    if form:
        headers["X-CSRFToken"] = COOKIES["csrftoken"].value
    connection.request("POST" if form else "GET", path, urlencode(form) or None, headers)
    with connection.getresponse() as response:
        assert response.status == (302 if form else 200), response.read()
        for cookie in response.headers.get_all("Set-Cookie", []):
            COOKIES.load(cookie)
        page = response.read().decode()
    connection.close()
    return page


def order(articles):
    # An open connection occupies a worker of gunicorn, so each article goes to another one.
    connections = [open_connection() for _ in articles]
    for connection, article in zip(reversed(connections), articles, strict=True):
        request(connection, "/", article=article)


async def collect(articles):
    login = {"user": "ann", "password": "secret", "connect_timeout": PATIENCE}
    async with await nats.connect("nats://127.0.0.1:4222", **login) as client:
        news = await client.subscribe("customers.1.packed")
        await client.flush(PATIENCE)
        order(articles)
        heard = {(await news.next_msg(PATIENCE)).data.decode() for _ in articles}
        assert heard == set(articles), heard


if __name__ == "__main__":
    verb, *wanted = sys.argv[1:]
    request(open_connection(), "/login")
    request(open_connection(), "/login", username="ann", password="secret")
    if verb == "order":
        order(wanted)
    else:
        asyncio.run(collect(wanted))
    sys.stdout.write(request(open_connection(), "/"))
