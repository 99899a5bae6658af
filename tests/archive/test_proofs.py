"""Only the store's own word counts, and one bad object costs one image. HELIO_SEED repeats the lies of a run."""

import base64
import hashlib
import os
import random
import re
import subprocess

import pytest

from archive.lying_proxy import KINDS, Liar
from archive.system import ARCHIVE, COMMAND_TIMEOUT
from harness.checks import equal

SEED = int(os.environ.get("HELIO_SEED") or random.randrange(1 << 32))
LOT_IMAGES = 12
#: An archiver merges a day with so many files.
MERGED_FILES = 100
#: Success; a foreign archive.json, a refusal, an outage, damage.
CODES = (0, 2, 3, 4, 16)
DAMAGED = 16
RUNS_MAX = 4


def keys(system, folder):
    return re.findall(r"<Key>(.*?)</Key>", system.s3("GET", f"plant?list-type=2&prefix=images%2F{folder}%2F"))


def send_lot(system, lot, dice):
    """Returns the bytes by path."""
    images = {f"{lot}/{serial}.jpg": b"\xff\xd8\xff" + dice.randbytes(dice.randrange(1, 3000)) for serial in range(LOT_IMAGES)}
    (system.folder / f"card-{lot}/{lot}").mkdir(parents=True)
    for path, content in images.items():
        (system.folder / f"card-{lot}" / path).write_bytes(content)
    system.run("send", f"card-{lot}", "-r", "--to=records", "--labels-from-path={lot}/{serial}.jpg")
    return images


def make_merge_due(system):
    """Copies an index file under other generations, as retries and concurrent merges might."""
    files = keys(system, "index")
    if 0 < len(files) < MERGED_FILES:
        copies = re.sub(r"/\d{8}-", f"/00000[001-{MERGED_FILES}]-", files[0])
        original = system.folder / "original.parquet"
        system.s3("GET", f"plant/{files[0]}", flags=["--output", original])
        system.s3("PUT", f"plant/{copies}", flags=["--data-binary", f"@{original}"])
        assert len(keys(system, "index")) >= MERGED_FILES


def through(liar, system, *arguments):
    """Repeats the command after a failure. Returns whether it has reported success."""
    environment = {**system.environment, "AWS_ENDPOINT_URL": liar.url}
    options = {"cwd": system.folder, "env": environment, "stdin": subprocess.DEVNULL, "timeout": COMMAND_TIMEOUT}
    for _ in range(RUNS_MAX):
        ended = subprocess.run([system.helio, *arguments, "--timeout=3"], **options, capture_output=True, text=True)
        liar.settle()
        assert ended.returncode in CODES and "panicked" not in ended.stderr, ended
        if ended.returncode == 0:
            return True
    return False


def check_kept(system, images, out):
    """Each image is in the pool, or has a row and an object, with its bytes. No other is."""
    for source in (["records"], ["--archive", ARCHIVE]):
        # An image that is still in the pool may have a row, and no object.
        system.run("find", *source, f"--out={out}/{len(source)}", "--layout={path}", code=(0, DAMAGED))
    found = {(str(file.relative_to(file.parents[1])), file.read_bytes()) for file in (system.folder / out).glob("*/*/*.jpg")}
    equal(sorted(path for path, _ in found ^ set(images.items())), [])


@pytest.mark.every_store
def test_lying_proxy_loses_no_image(system):
    """Each round archives, merges and erases. Half of one kind of request get a lie, and a few of some others."""
    print(f"  HELIO_SEED={SEED}", flush=True)
    dice = random.Random(SEED)
    system.start_cluster()
    system.run("register", "records", "--pool", "--retain-for=0")
    system.run("archive", "--create", ARCHIVE)
    kept = {}
    with Liar(SEED) as liar:
        for lot, focus in enumerate(dice.sample(KINDS, len(KINDS))):
            liar.rates = {kind: 0.5 if kind == focus else dice.choice((0, 0, 0, 0.05)) for kind in KINDS}
            liar.hides_checksums = dice.random() < 0.5
            kept |= send_lot(system, lot, dice)
            make_merge_due(system)
            through(liar, system, "archive", "records", "--to", ARCHIVE)

            path = dice.choice(sorted(kept))
            erase = ["erase", "--everywhere", "--archive", ARCHIVE, f"--path={path}", "--yes"]
            objects = tuple(image["object"] for image in system.find("--archive", ARCHIVE, f"--path={path}"))
            if not through(liar, system, *erase):
                system.run(*erase)
            equal([key for key in keys(system, "images") if key.endswith(objects)], [])
            del kept[path]
            check_kept(system, kept, f"found-{lot}")
            system.run("retry", "records", "--all")
            print(f"  {focus}: {sum(liar.lies.values())} lies in {sum(liar.requests.values())} requests so far", flush=True)
        assert liar.lies["put images"]
    system.run("archive", "records", "--to", ARCHIVE)
    equal(system.waiting(), 0)
    check_kept(system, kept, "found")
    assert len(keys(system, "index")) < MERGED_FILES, "nothing was merged"
    assert f"{len(kept)} images intact" in system.run("archive", "--verify", ARCHIVE).stdout


def test_encrypted_bucket_proves_writes_with_few_requests(system):
    """Its ETags are no MD5. With checksums, proof costs no request, and without them a few for each batch."""
    system.store.kill()
    system.environment["MINIO_KMS_SECRET_KEY"] = f"key:{base64.b64encode(os.urandom(32)).decode()}"
    system.start_store()
    default = "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>key</KMSMasterKeyID>"
    rule = f"<Rule><ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault></Rule>"
    system.s3("PUT", "plant?encryption=", f"<ServerSideEncryptionConfiguration>{rule}</ServerSideEncryptionConfiguration>")
    system.start_cluster()
    system.run("register", "second", "--pool")
    sent = system.fill(200, to="records,second")
    with Liar() as proxy:
        listings = []
        for pool, archive in (("records", ARCHIVE), ("second", "s3://plant/second")):
            system.run("archive", "--create", archive)
            proxy.requests.clear()
            system.run("archive", pool, "--to", archive, "--jobs=1", AWS_ENDPOINT_URL=proxy.url)
            print(f"  {'without' if proxy.hides_checksums else 'with'} checksums: {dict(proxy.requests)}", flush=True)
            equal(proxy.requests["put images"], len(sent))
            listings.append(proxy.requests["list"])
            proxy.hides_checksums = True
        assert listings[0] < listings[1] < len(sent) / 4, listings
    listing = system.s3("GET", "plant")
    assert not any(hashlib.md5(file.read_bytes()).hexdigest() in listing for file in system.folder.glob("card/*/*"))
    system.check_archive(sent)
    system.run("archive", "--verify", "s3://plant/second")


def test_corrupt_object_costs_one_image(system):
    """MinIO begins its answer for an object with corrupt bytes, and cuts it off."""
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    system.run("register", "again")
    sent = system.fill(10, size=lambda _: 200_000)
    system.run("archive", "records", "--to", ARCHIVE)
    first = system.find("--archive", ARCHIVE)[0]["object"]
    [part] = (system.folder / "store/plant/images" / first).glob("*/part.1")
    with open(part, "r+b") as file:
        file.seek(5000)
        file.write(b"rotten")
    for command in ("archive --verify", "find --out=found --archive", "replay --to=again --archive"):
        said = system.run(*command.split(), ARCHIVE, "--timeout=5", code=DAMAGED).stderr
        assert first in said, said
    equal([len(list(system.folder.glob("found/*.jpg"))), len(system.find("again"))], [len(sent) - 1] * 2)


def test_stalled_proxy_is_waited_for(system):
    """A proxy's window stays closed for longer than the 30 s that the HTTP library allows by default."""
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(1, size=lambda _: 1 << 20)
    with Liar() as proxy:
        proxy.stall_seconds = 35
        system.run("archive", "records", "--to", ARCHIVE, "--timeout=60", AWS_ENDPOINT_URL=proxy.url)
        equal(proxy.requests["put images"], 1)
    system.check_archive(sent)


def test_single_deletions_are_confirmed_by_a_listing(system):
    """For stores without bulk deletion. The answer is only a status, so a listing must confirm it."""
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(8)
    system.run("archive", "records", "--to", ARCHIVE)
    system.environment["AWS_DISABLE_BULK_DELETE"] = "true"
    erase = ["erase", "--everywhere", "--archive", ARCHIVE, "--label=camera=camera-0", "--yes"]
    with Liar() as proxy:
        proxy.swallows_deletions = True
        said = system.run(*erase, code=4, AWS_ENDPOINT_URL=proxy.url).stderr
        assert "the listing disagrees" in said, said
    system.run(*erase)
    system.check_archive([image for image in sent if image["labels"]["camera"] != "camera-0"])
