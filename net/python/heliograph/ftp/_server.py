"""Puts the server together, and runs it until it is stopped."""

from __future__ import annotations

import contextlib
import errno
import signal
import threading
from collections.abc import Iterable
from typing import Any

from pyftpdlib import handlers, servers  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.errors import HeliographError
from .._shared.log import LOG, Reminder
from .._spool.folder import SpoolFolder
from .._spool.stream import opened_spool
from .._transport.blocking import Blocking
from .._transport.door import Door
from ._camera import Camera
from ._config import Config, ConfigError
from ._connection import Authorizer, Connection, secure_data_connection

_TEND_SECONDS = 0.25
#: Each connection may have a data connection, a file, and one to the cluster; each camera some for its spool.
_FILES_EACH = 6


def serve(config: Config) -> None:
    try:
        door = Door(Blocking(), config.nodes, None, config.key_file, config.timeout)
    except (HeliographError, OSError, ValueError) as error:
        raise ConfigError(f"[server] nodes or key_file: {error}") from None
    _allow_files(_FILES_EACH * (config.connections_max + len(config.cameras)) + 64)
    handler = _handler_for(config)
    with contextlib.ExitStack() as stack:
        cameras = {own.name: Camera(own, config, door, _spool(stack, config, own.name)) for own in config.cameras}
        _report_former_cameras(config)
        handler.authorizer = Authorizer(cameras)
        server = _listen(config, handler)
        stopped = threading.Event()
        stack.callback(stopped.set)
        threading.Thread(target=_tend, args=(cameras.values(), stopped), name="heliograph-ftp", daemon=True).start()
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        LOG.info("listening on %s:%d for %s", *server.address, ", ".join(cameras))
        server.serve_forever()


def _spool(stack: contextlib.ExitStack, config: Config, name: str) -> SpoolFolder:
    try:
        return stack.enter_context(opened_spool(config.folder / name / "spool", config.spool_bytes))
    except OSError as error:
        if error.errno == errno.EBUSY:
            raise ConfigError(f"another server uses {config.folder}: stop it, or choose another `folder`") from None
        raise


def _handler_for(config: Config) -> type[Connection]:
    # A class for each server, since the library takes its settings from there.
    settings: dict[str, object] = {"config": config, "passive_ports": config.passive_ports}
    settings["masquerade_address"] = config.passive_address
    bases: tuple[type, ...] = (Connection,)
    commands = handlers.FTPHandler.proto_cmds
    if config.tls_certificate:
        bases = (Connection, handlers.TLS_FTPHandler)
        commands = handlers.TLS_FTPHandler.proto_cmds
        settings["dtp_handler"] = secure_data_connection()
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
    # Many cameras close without TLS's last message. The check of a picture notices a cut.
    context.set_options(SSL.OP_NO_COMPRESSION | getattr(SSL, "OP_IGNORE_UNEXPECTED_EOF", 0))
    try:
        context.use_certificate_chain_file(str(config.tls_certificate))
        context.use_privatekey_file(str(config.tls_key or config.tls_certificate))
        context.check_privatekey()
    except SSL.Error as error:
        remedy = "name a certificate and its key, as PEM files that this user may read"
        raise ConfigError(f"[server] tls_certificate or tls_key: {remedy} ({error})") from None
    return context


def _listen(config: Config, handler: type[Connection]) -> Any:
    try:
        server = servers.ThreadedFTPServer(config.listen, handler)
    except OSError as error:
        remedy = "choose a free port at an address of this machine; below 1024, only root and the service may"
        raise ConfigError(f"[server] listen: {error}: {remedy}") from None
    server.max_cons = config.connections_max
    # One address cannot lock out all others.
    server.max_cons_per_ip = max(1, config.connections_max // 2)
    return server


def _tend(cameras: Iterable[Camera], stopped: threading.Event) -> None:
    reminder = Reminder()
    while not stopped.wait(_TEND_SECONDS):
        for camera in cameras:
            try:
                camera.held.release_due()
            except (OSError, RuntimeError) as failure:
                reminder.warn(f"{camera.name}: an upload with a temporary name is kept, and not sent yet: {failure}")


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
