"""The examples run as their README says, with a real model. This needs timm, so it runs only by name."""

import os
import re
import subprocess
import sys
from pathlib import Path

import PIL.Image
from harness.checks import ROOT, TIMEOUT


def test_photographs_are_sorted_by_what_they_show(cluster, tmp_path):
    for folder in ("net", "tools"):
        (tmp_path / folder).symlink_to(ROOT / folder)
    (tmp_path / "notes.txt").write_text("no picture")
    cat = (ROOT / "tools/images/chelsea.png").read_bytes()
    (tmp_path / "zeroed.png").write_bytes(cat[: cat.index(b"IDAT", cat.index(b"IDAT") + 4)].ljust(len(cat), b"\0"))
    grey = PIL.Image.open(ROOT / "tools/images/chelsea.png").convert("L").convert("I")
    grey.point(lambda value: value * 16).convert("I;16").save(tmp_path / "12-bits.png")
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(cluster.helio.parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "PYTHONPATH": str(ROOT / "net/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "HELIO_NODES": cluster.environment["HELIO_NODES"],
        "HELIO_URLS": ",".join(cluster.urls),
        **cluster.admin,
    }
    script, keys = re.findall(r"```(?:ba)?sh\n(.*?)```", (ROOT / "net/python/examples/README.md").read_text(), re.S)
    script = script.replace("python3", keys + "python3", 1).replace("camera.py", "camera.py notes.txt zeroed.png 12-bits.png")
    ended = subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, timeout=10 * TIMEOUT)
    print(ended.stdout.decode())
    assert ended.returncode == 0

    photographs = {file.name: file.read_bytes() for file in (ROOT / "tools/images").glob("*.[jp][pn]g")}
    saved = {file.name.partition("-")[2]: file for file in tmp_path.glob("sorted/*/*")}
    assert re.search("cat|tabby", saved.pop("12-bits.png").parent.name)
    assert {name: file.read_bytes() for name, file in saved.items()} == photographs
    assert re.search("cat|tabby", saved["chelsea.png"].parent.name) and saved["coffee.png"].parent.name == "espresso"
    assert max(map(int, re.findall(rb"a batch of (\d+)", ended.stdout))) > 1
    assert [image["name"] for image in cluster.find("detect", "--state=failed")] == ["notes.txt", "zeroed.png"]
    assert re.findall(rb"rejected (\S+):", ended.stdout) == [b"notes.txt", b"zeroed.png"]

    def complaint(*words, **settings):
        command = [sys.executable, ROOT / "net/python/examples" / words[0], *words[1:]]
        ended = subprocess.run(command, cwd=tmp_path, env={**environment, **settings}, stderr=subprocess.PIPE, text=True, timeout=4 * TIMEOUT)
        assert ended.returncode != 0 and "Traceback" not in ended.stderr
        return ended.stderr

    assert "not the key file of a client" in complaint("receiver.py", "sorted")
    assert "nothing was sent" in complaint("camera.py", "notes.txt", "missing.png", HELIO_KEY="examples.pem")
    assert "no model" in complaint("worker.py", "--model", "nothing")


def test_motion_is_measured_for_each_camera(cluster):
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(cluster.helio.parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "PYTHONPATH": str(ROOT / "net/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "HELIO_NODES": cluster.environment["HELIO_NODES"],
        "HELIO_URLS": ",".join(cluster.urls),
        "HOME": str(cluster.folder),
        **cluster.admin,
    }
    [script] = re.findall(r"```console\n(.*?)```", (ROOT / "net/python/examples/README.md").read_text(), re.S)
    still = "helio send tools/images/coffee.png --from yard --to track\n"
    key = "helio keys client motion --receive track --send-to tracked --out ~/motion.pem\nHELIO_KEY=~/motion.pem "
    script = script.replace("helio send", still + "helio send").replace("python3", still + key + "python3")
    subprocess.run(["bash", "-ec", script], cwd=ROOT, env=environment, check=True, timeout=4 * TIMEOUT)

    def motion(camera):
        return [image["labels"]["motion"] for image in cluster.images("tracked") if image["origin"] == camera]

    assert motion("yard") == ["unknown", "0"]
    assert motion("gate")[0] == "unknown" and float(motion("gate")[1]) > 0.05
