"""What the proxy says in several scenarios."""

import json

PAGE = b"<html>\r\n<head><title>%b</title></head>\r\n<body><hr><center>nginx</center></body></html>"


def answer_is_lost(exchange):
    exchange.fetch()
    exchange.answer(502, {}, b"")


def route_is_unknown(exchange):
    exchange.read()
    exchange.answer(404, {}, b'{"detail": "there is nothing here; see docs/http.md"}')


def answering(ground, ending, status, body):
    """A proxy at which something else answers the routes with this ending."""

    def lie(exchange):
        if exchange.route.endswith(ending):
            exchange.read()
            exchange.answer(status, {}, json.dumps(body).encode())

    return ground.proxy(lie)
