"""A WSGI application whose clients exist, and were used, before the server forks."""

import os

import tenantry

clients = {
    "/plain": tenantry.Client(os.environ["PLAIN_URL"], timeout=60),
    "/tls": tenantry.Client(os.environ["TLS_URL"], ca=os.environ["CA"], timeout=60),
}
for client in clients.values():
    client.authorize(1, "docs.write", "ann")


def application(environ, start_response):
    try:
        text = str(clients[environ["PATH_INFO"]].authorize(1, "docs.write", "ann").allowed)
    except Exception as error:
        text = repr(error)
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [text.encode()]
