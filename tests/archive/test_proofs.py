"""Only the store's own word counts, and one bad object costs one image. HELIO_SEED repeats the lies of a run."""

import base64
import hashlib
import os
import random
import re
import subprocess

import pytest

from archive.lying_proxy import KINDS, Liar
from archive.plant import ARCHIVE, COMMAND_TIMEOUT
from harness.checks import equal

SEED = int(os.environ.get("HELIO_SEED") or random.randrange(1 << 32))
LOT_IMAGES = 12
#: An archiver merges a day with so many files.
MERGED_FILES = 100
#: Success; a foreign archive.json, a refusal, an outage, damage.
CODES = (0, 2, 3, 4, 16)
DAMAGED = 16
RUNS_MAX = 4


def keys(plant, folder):
    return re.findall(r"<Key>(.*?)</Key>", plant.s3("GET", f"plant?list-type=2&prefix=images%2F{folder}%2F"))


def send_lot(plant, lot, dice):
    """Returns the bytes by path."""
    images = {f"{lot}/{serial}.jpg": b"\xff\xd8\xff" + dice.randbytes(dice.randrange(1, 3000)) for serial in range(LOT_IMAGES)}
    (plant.folder / f"card-{lot}/{lot}").mkdir(parents=True)
    for path, content in images.items():
        (plant.folder / f"card-{lot}" / path).write_bytes(content)
    plant.run("send", f"card-{lot}", "-r", "--to=records", "--labels-from-path={lot}/{serial}.jpg")
    return images


def make_merge_due(plant):
    """Copies an index file under other generations, as retries and rival merges might."""
    files = keys(plant, "index")
    if 0 < len(files) < MERGED_FILES:
        copies = re.sub(r"/\d{8}-", f"/00000[001-{MERGED_FILES}]-", files[0])
        original = plant.folder / "original.parquet"
        plant.s3("GET", f"plant/{files[0]}", flags=["--output", original])
        plant.s3("PUT", f"plant/{copies}", flags=["--data-binary", f"@{original}"])
        assert len(keys(plant, "index")) >= MERGED_FILES


def through(liar, plant, *arguments):
    """Repeats the command after a failure. Returns whether it has reported success."""
    environment = {**plant.environment, "AWS_ENDPOINT_URL": liar.url}
    options = {"cwd": plant.folder, "env": environment, "stdin": subprocess.DEVNULL, "timeout": COMMAND_TIMEOUT}
    for _ in range(RUNS_MAX):
        ended = subprocess.run([plant.helio, *arguments, "--timeout=3"], **options, capture_output=True, text=True)
        liar.settle()
        assert ended.returncode in CODES and "panicked" not in ended.stderr, ended
        if ended.returncode == 0:
            return True
    return False


def check_kept(plant, images, out):
    """Each image is in the pool, or has a row and an object, with its bytes. No other is."""
    for source in (["records"], ["--archive", ARCHIVE]):
        # An image that is still in the pool may have a row, and no object.
        plant.run("find", *source, f"--out={out}/{len(source)}", "--layout={path}", code=(0, DAMAGED))
    found = {(str(file.relative_to(file.parents[1])), file.read_bytes()) for file in (plant.folder / out).glob("*/*/*.jpg")}
    equal(sorted(path for path, _ in found ^ set(images.items())), [])


@pytest.mark.every_store
def test_lying_proxy_loses_no_image(plant):
    """Each round archives, merges and erases. Half of one kind of request get a lie, and a few of some others."""
    print(f"  HELIO_SEED={SEED}", flush=True)
    dice = random.Random(SEED)
    plant.start_cluster()
    plant.run("register", "records", "--pool", "--retain-for=0")
    plant.run("archive", "--create", ARCHIVE)
    kept = {}
    with Liar(SEED) as liar:
        for lot, focus in enumerate(dice.sample(KINDS, len(KINDS))):
            liar.rates = {kind: 0.5 if kind == focus else dice.choice((0, 0, 0, 0.05)) for kind in KINDS}
            liar.hides_checksums = dice.random() < 0.5
            kept |= send_lot(plant, lot, dice)
            make_merge_due(plant)
            through(liar, plant, "archive", "records", "--to", ARCHIVE)

            path = dice.choice(sorted(kept))
            erase = ["erase", "--everywhere", "--archive", ARCHIVE, f"--path={path}", "--yes"]
            objects = tuple(image["object"] for image in plant.find("--archive", ARCHIVE, f"--path={path}"))
            if not through(liar, plant, *erase):
                plant.run(*erase)
            equal([key for key in keys(plant, "images") if key.endswith(objects)], [])
            del kept[path]
            check_kept(plant, kept, f"found-{lot}")
            plant.run("retry", "records", "--all")
            print(f"  {focus}: {sum(liar.lies.values())} lies in {sum(liar.requests.values())} requests so far", flush=True)
        assert liar.lies["put images"]
    plant.run("archive", "records", "--to", ARCHIVE)
    equal(plant.waiting(), 0)
    check_kept(plant, kept, "found")
    assert len(keys(plant, "index")) < MERGED_FILES, "nothing was merged"
    assert f"{len(kept)} images intact" in plant.run("archive", "--verify", ARCHIVE).stdout


def test_encrypted_bucket_proves_writes_with_few_requests(plant):
    """Its ETags are no MD5. With checksums, proof costs no request, and without them a few for each batch."""
    plant.store.kill()
    plant.environment["MINIO_KMS_SECRET_KEY"] = f"key:{base64.b64encode(os.urandom(32)).decode()}"
    plant.start_store()
    default = "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>key</KMSMasterKeyID>"
    rule = f"<Rule><ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault></Rule>"
    plant.s3("PUT", "plant?encryption=", f"<ServerSideEncryptionConfiguration>{rule}</ServerSideEncryptionConfiguration>")
    plant.start_cluster()
    plant.run("register", "second", "--pool")
    sent = plant.fill(200, to="records,second")
    with Liar() as proxy:
        listings = []
        for pool, archive in (("records", ARCHIVE), ("second", "s3://plant/second")):
            plant.run("archive", "--create", archive)
            proxy.requests.clear()
            plant.run("archive", pool, "--to", archive, "--jobs=1", AWS_ENDPOINT_URL=proxy.url)
            print(f"  {'without' if proxy.hides_checksums else 'with'} checksums: {dict(proxy.requests)}", flush=True)
            equal(proxy.requests["put images"], len(sent))
            listings.append(proxy.requests["list"])
            proxy.hides_checksums = True
        assert listings[0] < listings[1] < len(sent) / 4, listings
    listing = plant.s3("GET", "plant")
    assert not any(hashlib.md5(file.read_bytes()).hexdigest() in listing for file in plant.folder.glob("card/*/*"))
    plant.check_archive(sent)
    plant.run("archive", "--verify", "s3://plant/second")


def test_corrupt_object_costs_one_image(plant):
    """MinIO begins its answer for an object with corrupt bytes, and cuts it off."""
    plant.start_cluster()
    plant.run("archive", "--create", ARCHIVE)
    plant.run("register", "again")
    sent = plant.fill(10, size=lambda _: 200_000)
    plant.run("archive", "records", "--to", ARCHIVE)
    first = plant.find("--archive", ARCHIVE)[0]["object"]
    [part] = (plant.folder / "store/plant/images" / first).glob("*/part.1")
    with open(part, "r+b") as file:
        file.seek(5000)
        file.write(b"rotten")
    for command in ("archive --verify", "find --out=found --archive", "replay --to=again --archive"):
        said = plant.run(*command.split(), ARCHIVE, "--timeout=5", code=DAMAGED).stderr
        assert first in said, said
    equal([len(list(plant.folder.glob("found/*.jpg"))), len(plant.find("again"))], [len(sent) - 1] * 2)


def test_stalled_proxy_is_waited_for(plant):
    """A proxy's window stays closed for longer than the 30 s that the HTTP library allows by default."""
    plant.start_cluster()
    plant.run("archive", "--create", ARCHIVE)
    sent = plant.fill(1, size=lambda _: 1 << 20)
    with Liar() as proxy:
        proxy.stall_seconds = 35
        plant.run("archive", "records", "--to", ARCHIVE, "--timeout=60", AWS_ENDPOINT_URL=proxy.url)
        equal(proxy.requests["put images"], 1)
    plant.check_archive(sent)


def test_single_deletions_are_confirmed_by_a_listing(plant):
    """For stores without bulk deletion. The answer is only a status, so a listing must confirm it."""
    plant.start_cluster()
    plant.run("archive", "--create", ARCHIVE)
    sent = plant.fill(8)
    plant.run("archive", "records", "--to", ARCHIVE)
    plant.environment["AWS_DISABLE_BULK_DELETE"] = "true"
    erase = ["erase", "--everywhere", "--archive", ARCHIVE, "--label=camera=camera-0", "--yes"]
    with Liar() as proxy:
        proxy.swallows_deletions = True
        said = plant.run(*erase, code=4, AWS_ENDPOINT_URL=proxy.url).stderr
        assert "the listing disagrees" in said, said
    plant.run(*erase)
    plant.check_archive([image for image in sent if image["labels"]["camera"] != "camera-0"])
