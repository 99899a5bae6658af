"""Sends files with tuspy, the official tus client for Python. Each must be in the inbox once, with its bytes.

python uploads.py ADDRESS IMAGE
ADDRESS may have a path. TOKEN is that of a cluster with keys; REQUESTS_CA_BUNDLE names the authority of an https address.
"""

import os
import sys
import uuid
from pathlib import Path

import requests
from tusclient.client import TusClient
from tusclient.exceptions import TusCommunicationError

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness.checks import TIMEOUT  # noqa: E402

address, image = sys.argv[1].rstrip("/"), sys.argv[2]
headers = {"Authorization": f"Bearer {os.environ['TOKEN']}"} if os.environ.get("TOKEN") else {}
receiver = f"tuspy-{uuid.uuid4().hex[:8]}"
content = Path(image).read_bytes()


def ask(method, path):
    answer = requests.request(method, address + path, headers=headers, timeout=TIMEOUT)
    answer.raise_for_status()
    return answer


def uploader(name, endpoint="/v1/uploads", to=receiver, **options):
    metadata = {"from": "python", "to": to, "filename": name}
    client = TusClient(address + endpoint, headers=headers)
    return client.uploader(image, metadata=metadata, chunk_size=len(content) // 5, **options)


ask("PUT", f"/v1/inboxes/{receiver}")
uploader("plain.png").upload()
uploader("slash.png", endpoint="/v1/uploads/").upload()
uploader("Bäume.png", upload_checksum=True).upload()

# Another uploader knows only the address, and continues where the first one stopped. A third one finds it finished.
first = uploader("resumed.png")
first.upload(stop_at=len(content) // 2)
second = uploader("resumed.png", url=first.url)
assert second.offset == len(content) // 2, second.offset
second.upload()
assert uploader("resumed.png", url=first.url).offset == len(content)

try:
    uploader("lost.png", to=f"{receiver}-misspelt").create_url()
except TusCommunicationError as error:
    assert error.status_code == 404, error
else:
    sys.exit("an upload for an unknown receiver was created")

images = ask("GET", f"/v1/inboxes/{receiver}").json()["images"]
names = [image["name"] for image in images]
assert names == ["plain.png", "slash.png", "Bäume.png", "resumed.png"], names
assert all(ask("GET", image["href"]).content == content for image in images)
print(f"{len(images)} files arrived once, with their bytes")
