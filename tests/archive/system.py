"""The system under test: a MinIO or SeaweedFS with the bucket `plant`, a cluster with the pool `records`, and commands that use both."""

import json
import os
import secrets
import shutil
import subprocess
import sys

from harness.checks import TIMEOUT, equal, until
from harness.cluster import Cluster
from harness.process import Process
from shape import chosen

ARCHIVE = "s3://plant/images"
#: The network namespace is ours alone.
ADDRESS = "127.0.0.1:9000"
COMMAND_TIMEOUT = 10 * TIMEOUT
#: What an archive keeps of an image. A replay keeps the details.
DETAILS = ("path", "modified", "content_type", "labels", "bytes", "checksum")
FIELDS = (*DETAILS, "image", "from", "accepted_ms")


def same(found, expected, fields=FIELDS):
    """Both lists have the same images, equally often."""
    ours, theirs = (sorted(json.dumps([image[field] for field in fields]) for image in images) for images in (found, expected))
    assert ours == theirs, f"found {len(ours)} images of {len(theirs)}; these differ: {sorted(set(ours) ^ set(theirs))[:4]}"


class SystemUnderTest:
    def __init__(self, helio, server, folder):
        folder.mkdir()
        self.helio = helio
        self.server = server
        self.folder = folder
        self.cluster = None
        self.processes = []
        self.user = secrets.token_hex(10)
        self.password = secrets.token_hex(20)
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "TZ": "UTC",
            "AWS_ENDPOINT_URL": f"http://{ADDRESS}",
            "AWS_ACCESS_KEY_ID": self.user,
            "AWS_SECRET_ACCESS_KEY": self.password,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def __enter__(self):
        try:
            self.start_store()
            self.make_bucket("plant")
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, *error):
        for process in self.processes:
            process.kill_session()
        if self.cluster:
            self.cluster.__exit__(*error)
        self.check_logs()

    def spawn(self, name, command, **environment):
        self.processes.append(Process(command, self.folder / f"{name}-{len(self.processes)}.log", {**self.environment, **environment}))
        return self.processes[-1]

    def start_store(self):
        command = [self.server, "server", "--quiet", f"--address={ADDRESS}", "--certs-dir=certificates", "store"]
        settings = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": self.user, "MINIO_ROOT_PASSWORD": self.password}
        if self.server.name == "weed":
            (self.folder / "store").mkdir(exist_ok=True)
            command = [self.server, "server", "-dir=store", "-ip=127.0.0.1", "-s3", f"-s3.port={ADDRESS.split(':')[1]}"]
            command += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100"]
        self.store = self.spawn("store", command, **settings)
        until("the store", lambda: self.s3("GET", "", check=False))

    def s3(self, method, target, body="", flags=(), check=True):
        command = ["curl", "--silent", "--fail", "--max-time", str(TIMEOUT), "--request", method]
        command += [] if "--data-binary" in flags else ["--data-raw", body]
        command += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{self.user}:{self.password}"]
        command += ["--header", "Content-Type: application/xml", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        url = f"{self.environment['AWS_ENDPOINT_URL']}/{target}"
        return subprocess.run([*command, *flags, url], env=self.environment, capture_output=True, text=True, check=check).stdout

    def make_bucket(self, name, is_versioned=False):
        self.s3("PUT", name)
        if is_versioned:
            self.s3("PUT", f"{name}?versioning=", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")

    def start_cluster(self, nodes=1, **shape):
        self.cluster = Cluster(self.helio, self.folder / "cluster", chosen().pinned(keys=True, nodes=nodes, **shape)).form()
        self.environment["HELIO_NODES"] = self.cluster.environment["HELIO_NODES"]
        self.environment |= self.cluster.admin

    def destroy_cluster(self):
        self.cluster.__exit__()
        shutil.rmtree(self.cluster.folder)
        del self.environment["HELIO_KEY"]

    def execute(self, *command, code=0, **environment):
        options = {"cwd": self.folder, "env": {**self.environment, **environment}, "stdin": subprocess.DEVNULL}
        ended = subprocess.run(command, **options, capture_output=True, text=True, timeout=COMMAND_TIMEOUT)
        assert ended.returncode in (code if isinstance(code, tuple) else [code]), f"{command} ended with {ended.returncode}: {ended.stdout[-1000:]}{ended.stderr[-3000:]}"
        self.check_text(ended.stdout + ended.stderr)
        return ended

    def run(self, *arguments, **options):
        return self.execute(self.helio, *arguments, **options)

    def find(self, *arguments):
        return [json.loads(line) for line in self.run("find", *arguments, "--json").stdout.splitlines()]

    def archiver(self, *flags, **environment):
        return self.spawn("archiver", [self.helio, "archive", "records", "--to", ARCHIVE, "--follow", *flags], **environment)

    def fill(self, count, *rules, to="records", size=lambda serial: 500 + serial % 3000):
        """Sends so many images to the pool, and returns what the cluster knows of them."""
        self.run("register", "records", "--pool", *rules)
        self.run("cluster", "set", "--image-bytes-max=4M")
        for serial in range(count):
            file = self.folder / f"card/camera-{serial % 4}/{serial}.jpg"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(b"\xff\xd8\xff" + os.urandom(size(serial)))
        self.run("send", "card", "-r", f"--to={to}", "--labels-from-path={camera}/{serial}.jpg", "--label=site=Köln", "--in-flight=256")
        sent = self.find("records")
        equal(sorted(int(image["labels"]["serial"]) for image in sent), list(range(count)))
        return sent

    def waiting(self):
        """The images in the pool, of which none may have failed."""
        for process in self.processes:
            assert process.may_end or not process.has_ended(), f"the process of {process.log.name} has ended"
        page = self.cluster.page("records", limit=1)
        equal(page["pool"]["failed"], 0)
        return page["waiting"]

    def check_archive(self, sent):
        """It has each of these images once, with the bytes of its file, and no other."""
        same(self.find("--archive", ARCHIVE, "--out=found", "--layout={path}"), sent)
        for image in sent:
            assert (self.folder / "found" / image["path"]).read_bytes() == (self.folder / "card" / image["path"]).read_bytes(), image
        self.run("archive", "--verify", ARCHIVE)

    def check_text(self, text):
        assert self.user not in text and self.password not in text, f"credentials were printed: {text[-3000:]}"

    def check_logs(self):
        for log in self.folder.glob("archiver-*.log"):
            self.check_text(log.read_text())
