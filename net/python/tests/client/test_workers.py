"""What only the workers of Python do."""

from clients.context import User
from clients.lies import answer_is_lost


def test_python_keeps_the_image_of_a_hung_coroutine_that_catches_its_cancellation(context):
    pool = context.pool(b"picture")
    context.helio.register_pool(pool, lease_ms=1000, attempt_time_ms=1000)
    assert User(context, "work_with_hung_coroutine", name=pool).result() == 0
    assert [image.attempt for image in context.helio.waiting(pool)] == [1]


def test_python_worker_does_not_wait_for_a_right_that_its_key_lacks(context):
    def lie(exchange):
        if exchange.route.endswith("/result"):
            exchange.read()
            exchange.answer(403, {}, b'{"status": 403, "detail": "may not send"}')
        elif exchange.route == "/v1/rights":
            exchange.answer(200, {}, b'{"administer": false, "name": "camera", "send_as": ["camera"], "send_to": ["other"]}')

    pool = context.pool(b"picture")
    User(context, "work_for_ever", context.proxy(lie), name=pool, to=context.name).fails(403, "may not send")
    assert [image.attempt for image in context.helio.waiting(pool)] == [0]


def test_python_worker_outlasts_wrong_bytes_and_lost_answers_of_batches(context):
    def lie(exchange):
        if exchange.route.endswith("/batch/bytes"):
            exchange.answer(200, {}, exchange.fetch()[2].replace(b"picture 3", b"picture x")[:-3])
        elif "/batch/" in exchange.route:
            answer_is_lost(exchange)

    contents = [b"picture %d" % number for number in range(10)]
    pool = context.pool(*contents, b"nothing", b"nothing")
    User(context, "work", context.proxy(lie), name=pool, to=context.name).result()
    assert sorted(image.read()[::-1] for image in context.helio.waiting(context.name)) == contents and not context.helio.waiting(pool)
