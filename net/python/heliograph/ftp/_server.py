"""Puts the server together, and runs it until it is stopped."""

from __future__ import annotations

import contextlib
import errno
import signal
import threading
import time
from typing import Any

from pyftpdlib import handlers  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.errors import HeliographError
from .._shared.log import LOG
from .._spool.folder import SpoolFolder
from .._spool.stream import opened_spool
from .._transport.blocking import Blocking
from .._transport.transport import Transport
from ._admission import Admission
from ._camera import Camera
from ._config import Config, ConfigError
from ._connection import Authorizer, Connection
from ._listener import Listener
from ._maintenance import Maintenance
from ._passwords import hash_of

_POLL_SECONDS = 0.1
#: The usual 8 MiB count against a limit of memory, even if they are never used.
_STACK_BYTES = 1 << 20
#: After a stop, uploads may take so much longer than `timeout`.
_STOP_SECONDS = 5.0
#: A connection has two descriptors and a poller, and may have a port, a data connection, a file, and one to the cluster.
_FILES_EACH = 8


def serve(config: Config) -> bool:
    """Returns whether it was told to stop. Otherwise one of its threads has failed."""
    try:
        transport = Transport(Blocking(), config.nodes, None, config.key_file, config.timeout)
    except (HeliographError, OSError, ValueError) as error:
        raise ConfigError(f"[server] nodes or key_file: {error}") from None
    _allow_files(_FILES_EACH * (config.connections_max + len(config.cameras)) + 64)
    threading.stack_size(_STACK_BYTES)
    hash_of("")  # It starts the thread for passwords while there is memory for that.
    handler = _handler_for(config)
    failed = _watch_threads()
    with contextlib.ExitStack() as stack:
        cameras = {own.name: Camera(own, config, transport, _spool(stack, config, own.name)) for own in config.cameras}
        _report_former_cameras(config)
        handler.authorizer = Authorizer(cameras)
        admission = Admission(config.connections_max)
        maintenance = Maintenance(config, transport, list(cameras.values()), admission)
        stopped = threading.Event()
        stack.callback(stopped.set)
        maintenance.start(stopped)
        stack.callback(_finish_uploads, admission, config.timeout + _STOP_SECONDS)
        listener = stack.enter_context(_listen(config, handler, admission))
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            LOG.info("listening on %s:%d for %s", *listener.address, ", ".join(cameras))
            while not failed.is_set() and listener.accepting:
                listener.ioloop.poll(_POLL_SECONDS)
        except KeyboardInterrupt:
            return True
    return False


def _watch_threads() -> threading.Event:
    """Is set when a thread ends by an exception. A spool without its thread would confirm images, and send none."""
    failed = threading.Event()

    def on_failure(arguments: threading.ExceptHookArgs) -> None:
        failed.set()
        LOG.error("a thread has failed", exc_info=arguments.exc_value)

    threading.excepthook = on_failure
    return failed


def _finish_uploads(admission: Admission, seconds: float) -> None:
    until = time.monotonic() + seconds
    while len(admission) and time.monotonic() < until:
        admission.evict_idle()
        time.sleep(_POLL_SECONDS)


def _spool(stack: contextlib.ExitStack, config: Config, name: str) -> SpoolFolder:
    try:
        return stack.enter_context(opened_spool(config.folder / name / "spool", config.spool_bytes))
    except OSError as error:
        if error.errno == errno.EBUSY:
            raise ConfigError(f"another server uses {config.folder}: stop it, or choose another `folder`") from None
        raise


def _handler_for(config: Config) -> type[Connection]:
    # A class for each server, since the library takes its settings from there.
    settings: dict[str, object] = {"config": config}
    bases: tuple[type, ...] = (Connection,)
    commands = handlers.FTPHandler.proto_cmds
    if config.tls_certificate:
        bases = (Connection, handlers.TLS_FTPHandler)
        commands = handlers.TLS_FTPHandler.proto_cmds
        settings["ssl_context"] = _tls_context(config)
        settings["tls_control_required"] = settings["tls_data_required"] = config.requires_tls
    settings["proto_cmds"] = {name: command for name, command in commands.items() if name != "MFMT"}
    return type("Handler", bases, settings)


def _tls_context(config: Config) -> Any:
    from OpenSSL import SSL  # type: ignore[import-not-found, unused-ignore]

    context = SSL.Context(SSL.TLS_SERVER_METHOD)
    context.set_min_proto_version(SSL.TLS1_2_VERSION)
    # TLS 1.3 sends tickets after its handshake. A camera never reads those, so its close would reset the connection,
    # and drop its last bytes. pyOpenSSL cannot turn them off.
    context.set_max_proto_version(SSL.TLS1_2_VERSION)
    # Many cameras close without TLS's last message. The check of an image notices a cut.
    context.set_options(SSL.OP_NO_COMPRESSION | getattr(SSL, "OP_IGNORE_UNEXPECTED_EOF", 0))
    try:
        context.use_certificate_chain_file(str(config.tls_certificate))
        context.use_privatekey_file(str(config.tls_key or config.tls_certificate))
        context.check_privatekey()
    except SSL.Error as error:
        remedy = "name a certificate and its key, as PEM files that this user may read"
        raise ConfigError(f"[server] tls_certificate or tls_key: {remedy} ({error})") from None
    return context


def _listen(config: Config, handler: type[Connection], admission: Admission) -> Listener:
    try:
        return Listener(config.listen, handler, admission)
    except OSError as error:
        remedy = "choose a free port at an address of this machine; below 1024, only root and the service may"
        raise ConfigError(f"[server] listen: {error}: {remedy}") from None


def _report_former_cameras(config: Config) -> None:
    names = {camera.name for camera in config.cameras}
    for folder in config.folder.iterdir():
        count = sum(len(list(folder.glob(f"{part}/*.frame"))) for part in ("held", "spool/*"))
        if count and folder.name not in names:
            LOG.warning("%d confirmed images wait in %s: add [camera %s] to send them", count, folder, folder.name)


def _allow_files(count: int) -> None:
    with contextlib.suppress(ImportError, ValueError, OSError):
        import resource

        allowed, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        if 0 <= allowed < count:
            resource.setrlimit(resource.RLIMIT_NOFILE, (count if most < 0 else min(count, most), most))
