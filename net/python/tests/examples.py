"""The examples run as their README says, with a real model. This needs timm, so it runs only by name."""

import os
import re
import subprocess
import sys
from pathlib import Path

from harness.checks import ROOT


def test_photographs_are_sorted_by_what_they_show(cluster, tmp_path):
    for folder in ("net", "tools"):
        (tmp_path / folder).symlink_to(ROOT / folder)
    (tmp_path / "notes.txt").write_text("no picture")
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(cluster.helio.parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "PYTHONPATH": str(ROOT / "net/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "HELIO_NODES": cluster.environment["HELIO_NODES"],
        "HELIO_URLS": ",".join(cluster.urls),
        "HELIO_KEY": str(cluster.folder / "tester.pem"),
    }
    [script] = re.findall(r"```sh\n(.*?)```", (ROOT / "net/python/examples/README.md").read_text(), re.S)
    script = script.replace("camera.py", "camera.py notes.txt")
    ended = subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, timeout=900)
    print(ended.stdout.decode())
    assert ended.returncode == 0

    photographs = {file.name: file.read_bytes() for file in (ROOT / "tools/images").glob("*.[jp][pn]g")}
    saved = {file.name.partition("-")[2]: file for file in tmp_path.glob("sorted/*/*")}
    assert {name: file.read_bytes() for name, file in saved.items()} == photographs
    assert re.search("cat|tabby", saved["chelsea.png"].parent.name) and saved["coffee.png"].parent.name == "espresso"
    assert max(map(int, re.findall(rb"a batch of (\d+)", ended.stdout))) > 1
    assert [image["name"] for image in cluster.find("detect", "--state=failed")] == ["notes.txt"]
