"""The modules leave a silent gateway, return to it, and wait for a slow one. Their timeouts are out of reach, so only probes move them."""

import contextlib
import http.server
import itertools
import socket
import threading

from harness.checks import equal, pause
from harness.relay import Relay
from scenarios import MODULES, scenario

LARGE = bytes(range(256)) * 1200
#: No connection carries so much, unless it has a part of `LARGE`.
PART_BYTES = 150_000
#: Twice as long as a silent gateway is waited for.
HELD_SECONDS = 5
#: More than the answers to all requests that were given up, and to the probes.
RECEIPTS_BYTES = 30_000


def patient(stage):
    folder = (stage.folder.parent / "programs/patient/sitecustomize.py").parent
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


def works_through(stage, **limits):
    url = stage.cluster.urls[0]
    with Relay(url) as relay:
        relay.freeze_after(**limits)
        stage.send("large", picture=LARGE)
        worker = stage.start(addresses=f"{relay.url},{url}", prefetch=0, **patient(stage))
        stage.done("large")
        assert relay.is_silent
        relay.thaw()
        stage.works("later")
        worker.stop()
    equal(stage.results(), ["large", "later"])
    equal(stage.attempts("large"), [1])


def waits_for(stage, is_whole, delay_seconds):
    with Relay(stage.cluster.urls[0]) as relay, bystander(stage.cluster, delay_seconds) as other:
        relay.freeze_after(up=PART_BYTES, is_whole=is_whole)
        stage.send("large", picture=LARGE)
        worker = stage.start(addresses=f"{relay.url},{other}", prefetch=0, **patient(stage))
        stage.until("a part of the result", lambda: relay.is_silent)
        pause(HELD_SECONDS)
        relay.thaw()
        stage.done("large")
        worker.kill()


def start_stream(stage, addresses, **environment):
    site = stage.folder.parent
    python = [site / "python/bin/python", site / "programs/sending.py", stage.kind]
    command = ["node", site / "programs/sending.mjs"] if stage.kind == "typescript" else python
    return stage.spawn(command, ADDRESS=addresses, SENDER=stage.client, RESULTS=stage.receiver, **patient(stage), **environment)


def end_stream(stage, sender):
    stage.release("end")
    equal(sender.exit_code(), 0)
    equal(stage.results(), [str(number) for number in range(int(sender.output()))])


@scenario(MODULES)
def silence_in_an_upload_is_left(stage):
    works_through(stage, up=PART_BYTES)


@scenario(MODULES)
def silence_in_a_download_is_left(stage):
    works_through(stage, down=PART_BYTES)


@scenario(MODULES, needs_keys=True)
def silence_in_connecting_or_a_handshake_is_left(stage):
    stage.allow("--receive", stage.receiver)
    url = stage.cluster.urls[0]
    with unreachable(stage.cluster.hosts[0]) as absent, Relay(url) as relay:
        relay.freeze_after(up=0)
        for name, addresses in ("connecting", [absent, relay.url, url]), ("handshake", [relay.url, absent, url]):
            receiver = stage.start_receiver(addresses=",".join(addresses), **patient(stage))
            stage.receives(name)
            receiver.kill()


@scenario(MODULES)
def silence_in_a_claim_or_a_long_poll_is_left(stage):
    stage.allow(*stage.rights, "--receive", stage.receiver)
    url = stage.cluster.urls[0]
    with Relay(url) as relay:
        for start in stage.start, stage.start_receiver:
            start(addresses=f"{relay.url},{url}", **patient(stage))
        stage.send("before")
        stage.until("the first result", lambda: stage.received() and not stage.results())
        relay.freeze_after(up=0, down=0)
        stage.send("during")
        stage.until("the second result", lambda: len(stage.received()) > 1)
        relay.thaw()
        stage.receives("after")
    equal(stage.received(), ["after", "seen before", "seen during"])
    equal([call.tag for call in stage.calls()], ["before", "before", "during", "during", "after"])


@scenario(MODULES)
def silence_in_a_stream_repeats_no_image(stage):
    url = stage.cluster.urls[0]
    with Relay(url) as relay:
        # Images are accepted, and their receipts are lost.
        relay.freeze_after(down=5000)
        sender = start_stream(stage, f"{relay.url},{url}")
        stage.until("the silence", lambda: relay.is_silent)
        end_stream(stage, sender)


@scenario(MODULES)
def stream_returns_to_its_first_gateway_and_keeps_its_order(stage):
    url = stage.cluster.urls[0]
    with Relay(url) as relay:
        relay.freeze_after(up=0)
        sender = start_stream(stage, f"{relay.url},{url}", PAUSE="0.05")
        stage.until("images through the other address", stage.results)
        relay.thaw()
        stage.until("receipts through the first address", lambda: relay.carried["down"] > RECEIPTS_BYTES)
        end_stream(stage, sender)


@scenario(MODULES)
def worker_returns_to_its_first_gateway(stage):
    url = stage.cluster.urls[0]
    names = (f"large-{number}" for number in itertools.count())
    with Relay(url) as relay:
        relay.freeze_after(up=0)
        worker = stage.start(addresses=f"{relay.url},{url}", prefetch=0, **patient(stage))
        stage.works("away")
        relay.thaw()

        def has_returned():
            name = next(names)
            stage.send(name, picture=LARGE)
            stage.done(name)
            pause(0.5)
            return relay.carried["down"] > PART_BYTES

        stage.until("an image through the first address", has_returned)
        worker.stop()
    equal({call.attempt for call in stage.calls()}, {1})


@scenario(MODULES)
def worker_stays_away_from_a_gateway_that_is_catching_up(stage):
    names = (f"away-{number}" for number in itertools.count())
    with catching_up(stage.cluster.hosts[0]) as (unfit, paths):
        worker = stage.start(addresses=f"{unfit},{stage.cluster.urls[0]}", prefetch=0, **patient(stage))
        stage.works(next(names))
        paths.clear()

        def has_probed_twice():
            name = next(names)
            stage.send(name)
            stage.done(name)
            pause(0.5)
            return sum(path.startswith("/readyz") for path in paths) >= 2

        stage.until("two probes", has_probed_twice)
        worker.stop()
    equal(set(paths) - {"/livez"}, {"/readyz?strict=true"})


@scenario(MODULES)
def silence_of_a_busy_node_is_waited_out(stage):
    waits_for(stage, is_whole=False, delay_seconds=0.4)


@scenario(MODULES)
def silence_of_a_slow_network_is_waited_out(stage):
    waits_for(stage, is_whole=True, delay_seconds=2)
