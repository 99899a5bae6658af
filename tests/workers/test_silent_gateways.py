"""The modules leave a silent gateway, return to it, and wait for a slow one. Their timeouts are out of reach, so only probes move them."""

import contextlib
import http.server
import itertools
import socket
import threading

import pytest

from harness.checks import equal, pause
from harness.relay import Relay
from workers.scenario import MODULES

LARGE = bytes(range(256)) * 1200
#: No connection carries so much, unless it has a part of `LARGE`.
PART_BYTES = 150_000
#: Twice as long as a silent gateway is waited for.
HELD_SECONDS = 5
#: More than the answers to all requests that were given up, and to the probes.
RECEIPTS_BYTES = 30_000


def patient(scenario):
    folder = (scenario.folder.parent / "programs/patient/sitecustomize.py").parent
    return {"PYTHONPATH": str(folder), "NODE_OPTIONS": f"--import={folder / 'preload.mjs'}"}


@contextlib.contextmanager
def unreachable(host):
    """An address that answers no attempt to connect, since its backlog is full."""
    with socket.create_server((host, 0), backlog=0) as listener, socket.create_connection(listener.getsockname()):
        yield f"http://{host}:{listener.getsockname()[1]}"


@contextlib.contextmanager
def bystander(cluster, delay_seconds):
    """An address that answers only probes, later than the cluster. Leaving fails if it got another request."""
    paths = set()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            pause(delay_seconds)
            with contextlib.suppress(OSError):
                self.send_response(cluster.exchange("GET", "/livez")[0] if self.path == "/livez" else 503)
                self.end_headers()

        def log_message(self, *_):
            paths.add(self.path)

    with http.server.ThreadingHTTPServer((cluster.hosts[0], 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{cluster.hosts[0]}:{server.server_port}"
        finally:
            server.shutdown()
    equal(paths - {"/livez"}, set())


@contextlib.contextmanager
def catching_up(host):
    """A gateway that only the strict probe shows as unfit. Gives its address, and the paths that it was asked for."""
    paths = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            is_ready = self.path in ("/readyz", "/livez")
            with contextlib.suppress(OSError):
                self.send_response(200 if is_ready else 503)
                self.end_headers()
                self.wfile.write(b"ready\n" if is_ready else b"")

        do_POST = do_PUT = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer((host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{host}:{server.server_port}", paths
        finally:
            server.shutdown()


def works_through(scenario, **limits):
    url = scenario.cluster.urls[0]
    with Relay(url) as relay:
        relay.freeze_after(**limits)
        scenario.send("large", content=LARGE)
        worker = scenario.start(addresses=f"{relay.url},{url}", prefetch=0, **patient(scenario))
        scenario.done("large")
        assert relay.is_silent
        relay.thaw()
        scenario.works("later")
        worker.stop()
    equal(scenario.results(), ["large", "later"])
    equal(scenario.attempts("large"), [1])


def waits_for(scenario, is_whole, delay_seconds):
    with Relay(scenario.cluster.urls[0]) as relay, bystander(scenario.cluster, delay_seconds) as other:
        relay.freeze_after(up=PART_BYTES, is_whole=is_whole)
        scenario.send("large", content=LARGE)
        worker = scenario.start(addresses=f"{relay.url},{other}", prefetch=0, **patient(scenario))
        scenario.until("a part of the result", lambda: relay.is_silent)
        pause(HELD_SECONDS)
        relay.thaw()
        scenario.done("large")
        worker.kill()


def start_stream(scenario, addresses, **environment):
    prefix = scenario.folder.parent
    python = [prefix / "python/bin/python", prefix / "programs/sending.py", scenario.kind]
    command = ["node", prefix / "programs/sending.mjs"] if scenario.kind == "typescript" else python
    return scenario.spawn(command, ADDRESS=addresses, SENDER=scenario.client, RESULTS=scenario.receiver, **patient(scenario), **environment)


def end_stream(scenario, sender):
    scenario.release("end")
    equal(sender.exit_code(), 0)
    equal(scenario.results(), [str(number) for number in range(int(sender.output()))])


@pytest.mark.workers(MODULES)
def test_silence_in_an_upload_is_left(scenario):
    works_through(scenario, up=PART_BYTES)


@pytest.mark.workers(MODULES)
def test_silence_in_a_download_is_left(scenario):
    works_through(scenario, down=PART_BYTES)


@pytest.mark.workers(MODULES, needs_keys=True)
def test_silence_in_connecting_or_a_handshake_is_left(scenario):
    scenario.allow("--receive", scenario.receiver)
    url = scenario.cluster.urls[0]
    with unreachable(scenario.cluster.hosts[0]) as absent, Relay(url) as relay:
        relay.freeze_after(up=0)
        for name, addresses in ("connecting", [absent, relay.url, url]), ("handshake", [relay.url, absent, url]):
            receiver = scenario.start_receiver(addresses=",".join(addresses), **patient(scenario))
            scenario.receives(name)
            receiver.kill()


@pytest.mark.workers(MODULES)
def test_silence_in_a_claim_or_a_long_poll_is_left(scenario):
    scenario.allow(*scenario.rights, "--receive", scenario.receiver)
    url = scenario.cluster.urls[0]
    with Relay(url) as relay:
        for start in scenario.start, scenario.start_receiver:
            start(addresses=f"{relay.url},{url}", **patient(scenario))
        scenario.send("before")
        scenario.until("the first result", lambda: scenario.received() and not scenario.results())
        relay.freeze_after(up=0, down=0)
        scenario.send("during")
        scenario.until("the second result", lambda: len(scenario.received()) > 1)
        relay.thaw()
        scenario.receives("after")
    equal(scenario.received(), ["after", "seen before", "seen during"])
    equal([call.tag for call in scenario.calls()], ["before", "before", "during", "during", "after"])


@pytest.mark.workers(MODULES)
def test_silence_in_a_stream_repeats_no_image(scenario):
    url = scenario.cluster.urls[0]
    with Relay(url) as relay:
        # Images are accepted, and their receipts are lost.
        relay.freeze_after(down=5000)
        sender = start_stream(scenario, f"{relay.url},{url}")
        scenario.until("the silence", lambda: relay.is_silent)
        end_stream(scenario, sender)


@pytest.mark.workers(MODULES)
def test_stream_returns_to_its_first_gateway_and_keeps_its_order(scenario):
    url = scenario.cluster.urls[0]
    with Relay(url) as relay:
        relay.freeze_after(up=0)
        sender = start_stream(scenario, f"{relay.url},{url}", PAUSE="0.05")
        scenario.until("images through the other address", scenario.results)
        relay.thaw()
        scenario.until("receipts through the first address", lambda: relay.carried["down"] > RECEIPTS_BYTES)
        end_stream(scenario, sender)


@pytest.mark.workers(MODULES)
def test_worker_returns_to_its_first_gateway(scenario):
    url = scenario.cluster.urls[0]
    names = (f"large-{number}" for number in itertools.count())
    with Relay(url) as relay:
        relay.freeze_after(up=0)
        worker = scenario.start(addresses=f"{relay.url},{url}", prefetch=0, **patient(scenario))
        scenario.works("away")
        relay.thaw()

        def has_returned():
            name = next(names)
            scenario.send(name, content=LARGE)
            scenario.done(name)
            pause(0.5)
            return relay.carried["down"] > PART_BYTES

        scenario.until("an image through the first address", has_returned)
        worker.stop()
    equal({call.attempt for call in scenario.calls()}, {1})


@pytest.mark.workers(MODULES)
def test_worker_stays_away_from_a_gateway_that_is_catching_up(scenario):
    names = (f"away-{number}" for number in itertools.count())
    with catching_up(scenario.cluster.hosts[0]) as (unfit, paths):
        worker = scenario.start(addresses=f"{unfit},{scenario.cluster.urls[0]}", prefetch=0, **patient(scenario))
        scenario.works(next(names))
        paths.clear()

        def has_probed_twice():
            name = next(names)
            scenario.send(name)
            scenario.done(name)
            pause(0.5)
            return sum(path.startswith("/readyz") for path in paths) >= 2

        scenario.until("two probes", has_probed_twice)
        worker.stop()
    equal(set(paths) - {"/livez"}, {"/readyz?strict=true"})


@pytest.mark.workers(MODULES)
def test_silence_of_a_busy_node_is_waited_out(scenario):
    waits_for(scenario, is_whole=False, delay_seconds=0.4)


@pytest.mark.workers(MODULES)
def test_silence_of_a_slow_network_is_waited_out(scenario):
    waits_for(scenario, is_whole=True, delay_seconds=2)
