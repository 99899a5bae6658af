"""Both clients save files without losing one."""

import os
import queue
import stat
import subprocess
import threading

import pytest
from clients.ground import PATIENCE, User

OWN_MOUNTS = ["unshare", "--mount", *(["--map-root-user"] if os.getuid() else [])]


def test_python_keeps_the_file_that_it_replaces(ground):
    pictures = [ground.send(count=2), ground.send(), ground.send()]
    user = User(ground, "save_to_one_path")
    user.result()
    assert user.files() == [pictures[2], pictures[0]]


def test_python_keeps_an_image_that_it_could_not_save(ground):
    ground.send()
    User(ground, "save_carelessly", path=ground.picture(1) / "below").fails(0, "not acknowledged")
    assert ground.waiting() == [1]


def test_python_notices_another_link(ground):
    link = ground.folder / "link"
    for name in "first", "second":
        (ground.folder / name).mkdir()
    link.symlink_to("first")
    ground.send()
    assert User(ground, "save_carelessly", path=link / "monday/a").result() == 1
    link.unlink()
    link.symlink_to("second")
    ground.send()
    error = User(ground, "save_carelessly", path=link / "tuesday/a").end()["error"]
    assert ground.waiting() == [2] and not list(link.iterdir())
    subprocess.run(error.split("`")[1], shell=True, check=True)
    assert User(ground, "save_carelessly", path=link / "tuesday/a").result() == 1


@pytest.mark.slow  # It needs `unshare`, and the right to mount.
def test_python_notices_another_mount(ground):
    for known in ground.folder / "known", ground.picture(1) / "unwritable":
        pool = ground.pool(b"picture")
        environment = {"HELIO_KNOWN_FOLDERS": str(known), "PYTHONWARNINGS": "ignore"}
        User(ground, "save_to_mounts", environment=environment, prefix=OWN_MOUNTS, name=pool).result()
        assert [image.attempt for image in ground.helio.waiting(pool)] == [0]


def test_python_keeps_unfinished_files_private_and_removes_those_of_the_dead(ground):
    data = ground.send()
    asked = queue.Queue()
    over = threading.Event()
    proxy = ground.proxy(lambda exchange: exchange.is_download and (asked.put(True), over.wait(PATIENCE)))
    ground.stack.callback(over.set)
    for is_named in True, False:
        path = ground.folder / str(is_named) / "cat.jpg"
        stuck = User(ground, "save", proxy, path=path, is_named=is_named)
        asked.get(timeout=PATIENCE)
        drafts = list(path.parent.iterdir())
        assert drafts or not is_named
        User(ground, "save", path=path, is_named=is_named).result()
        assert all(stat.S_IMODE(draft.stat().st_mode) == 0o600 for draft in drafts)
        stuck.process.kill()
        stuck.process.wait()
        User(ground, "save", path=path, is_named=is_named).result()
        assert list(path.parent.iterdir()) == [path]
        assert (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) == (data, 0o664)
