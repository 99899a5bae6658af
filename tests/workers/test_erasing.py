"""The modules search all inboxes and erase by a filter, and the audit trail shows it."""

import copy
import json
import re
import secrets
import tempfile

from harness.checks import equal
from scenarios import MODULES, matches, scenario

#: More than one answer of a search holds.
BULK = 260
#: Each customer has a line. Crops inherit that label; the step "unlabel" removes it from results.
ACME = {"line": "acme"}
GLOBEX = {"line": "globex"}


def call(stage, name, key=None, **options):
    """What the module returns, by default to an administrator."""
    site = stage.folder.parent
    python = [site / "python/bin/python", site / "programs/erasing.py", stage.kind]
    program = ["node", site / "programs/erasing.mjs"] if stage.kind == "typescript" else python
    key = key or stage.cluster.folder / "tester.pem"
    process = stage.spawn([*program, name, json.dumps(options)], ADDRESS=stage.cluster.urls[0], HELIO_KEY=str(key))
    equal(process.exit_code(), 0)
    return json.loads(process.output())


def send(stage, name, line, to):
    stage.cluster.request("POST", "images", name.encode(), **{"from": "camera", "to": to, "name": name, "label": f"line={line}"})


def fill(stage):
    """Each customer's image goes to the archive and the pool. A search comes to its result and crops only after the bulk."""
    stage.cluster.request("PUT", "retention", for_ms=3_600_000)
    stage.cluster.request("PUT", "inboxes/archive")
    for line in ("acme", "globex"):
        send(stage, f"{line}.crops.unlabel", line, f"archive,{stage.pool}")
    for number in range(BULK):
        send(stage, f"bulk{number}", "acme", "archive")
    worker = stage.start()
    stage.until("results and crops", lambda: len(stage.results()) == 6 and not stage.work())
    worker.stop()


def as_worker(stage):
    """The cluster as the pool's key sees it, which is no administrator's."""
    token = re.search(r"^Token: (.*)", stage.key.read_text(), re.M)[1]
    cluster = copy.copy(stage.cluster)
    cluster.headers = {"Authorization": f"Bearer {token}"}
    return cluster


def left(stage, inbox):
    return {image["id"]: image["name"] for image in stage.cluster.images(inbox) if not image["is_erased"]}


def check_search(stage):
    name = "globex.crops.unlabel"
    hits = call(stage, "find", labels=GLOBEX)
    equal(sorted(hits[:2]), [["archive", name, "waiting", None, name], [stage.pool, name, "received", None, name]])
    equal([(hit[0], hit[-1]) for hit in hits[2:]], [(stage.receiver, f"crop {number}") for number in (1, 2)])
    equal([hit[0] for hit in call(stage, "find", stage.key, labels=GLOBEX)], [stage.pool])
    hits = call(stage, "find", path="bulk*", newest_first=True)
    equal([hit[-1] for hit in hits], [f"bulk{number}" for number in reversed(range(BULK))])
    equal([hit[-1] for hit in call(stage, "find", path="bulk1")], ["bulk1"])
    equal(call(stage, "erase", path="bulk1", dry_run=True)["pictures"], 1)
    for name in ("find", "erase"):
        matches(call(stage, name, path="bulk")["error"], r"'\*bulk\*'")


def check_reviewer(stage):
    stage.send("doubtful")
    [image] = stage.cluster.images(stage.pool)
    lease = f"pools/{stage.pool}/leases/{secrets.token_hex(8)}"
    reviewer = as_worker(stage)
    reviewer.request("PUT", lease, place=image["place"])
    reviewer.request("POST", f"{lease}/back", inbox=stage.cluster.page(stage.pool)["inbox"], how="rejected")
    equal(call(stage, "find", state="failed"), [[stage.pool, "doubtful", "failed", stage.client, "doubtful"]])


def check_trail(stage):
    equal(as_worker(stage).exchange("GET", "/v1/audit")[0], 403)
    events = json.loads(stage.cluster.request("GET", "audit", action="erase"))["events"]
    orders = [("--everywhere --label line=acme", BULK + 3), ("--derived --everywhere --label line=globex", 4)]
    equal([(event["detail"], event["images"]) for event in events], orders)
    equal({event["by"] for event in events}, {"tester"})


@scenario(MODULES, has_own_cluster=True, needs_keys=True)
def customer_is_found_and_erased_everywhere(stage):
    fill(stage)
    check_search(stage)
    check_reviewer(stage)
    before = left(stage, stage.receiver)
    [result] = (image for image, name in before.items() if name == "acme.crops.unlabel")

    matches(call(stage, "erase", labels={}, derived=True)["error"], "`labels`.*give it a value")
    own = call(stage, "erase", stage.key, labels=ACME, dry_run=True)
    equal((own["pictures"], own["is_everywhere"]), (1, False))
    plan = call(stage, "erase", labels=ACME, dry_run=True)
    # The first step alone would stay below that number.
    matches(call(stage, "erase", labels=ACME, at_most=BULK + 2)["error"], f"namely {BULK + 3}")
    equal(left(stage, stage.receiver), before)

    # The first step leaves the crops, and the last one takes them for their own label.
    whole = {"pictures": BULK + 3, "remaining": [result], "kept": [], "linked": [], "sealed": [], "is_everywhere": True, "is_done": True}
    for erasure in (plan, call(stage, "erase", labels=ACME, at_most=BULK + 3)):
        steps = erasure.pop("steps")
        assert steps[0] < steps[-1] == BULK + 3, steps
        equal(erasure.pop("other_spelling", 0), 0)  # TypeScript leaves out a zero.
        equal((erasure.pop("overturned", []), erasure.pop("archives_left", [])), ([], []))
        equal(erasure, whole)
    equal(call(stage, "erase", labels=ACME)["pictures"], 0)
    equal(list(left(stage, "archive").values()), ["globex.crops.unlabel"])
    equal(len(left(stage, stage.receiver)), 4)

    named = {"receiver": "archive", "labels": GLOBEX, "derived": True}
    equal({at["name"] for at in call(stage, "erase", **named, dry_run=True)["kept"]}, {stage.receiver})
    matches(call(stage, "erase", **named)["error"], f"still wait in '{stage.receiver}'")
    erasure = call(stage, "erase", labels=GLOBEX, derived=True)
    equal((erasure["pictures"], erasure["remaining"]), (4, []))
    equal(call(stage, "find", labels=GLOBEX), [])
    equal(list(left(stage, stage.receiver)), [result])
    check_trail(stage)


@scenario(("python",), has_own_cluster=True, needs_keys=True)
def result_behind_that_of_a_later_step_is_erased(stage):
    stage.allow("--receive", stage.pool, "--receive", stage.receiver)
    stage.cluster.request("PUT", "retention", for_ms=3_600_000)
    for number in range(BULK):
        send(stage, f"bulk{number}", "acme", stage.pool)
    address = {"inbox": stage.cluster.page(stage.pool)["inbox"], "from": "model", "to": stage.receiver}
    for place in (BULK, 1):
        stage.cluster.request("PUT", f"pools/{stage.pool}/leases/{place:016x}", place=place)
        stage.cluster.request("POST", f"pools/{stage.pool}/images/{place}/result", b"box", **address)
    erasure = call(stage, "erase", stage.key, sent_by="camera", labels=ACME, derived=True)
    equal((erasure["pictures"], erasure["kept"]), (BULK + 2, []))
    equal(call(stage, "find", labels=ACME), [])


@scenario(MODULES, has_own_cluster=True, needs_keys=True)
def picture_that_a_reviewer_has_reassigned_stays(stage):
    stage.cluster.request("PUT", "retention", for_ms=3_600_000)
    send(stage, "misread", "acme", stage.pool)
    stage.cluster.run("work", stage.pool, "--pass-on", "--result-to", stage.receiver, "--", "echo", "line=globex")
    [corrected] = left(stage, stage.receiver)
    send(stage, "own", "acme", stage.pool)
    erasure = call(stage, "erase", labels=ACME)
    equal((erasure["pictures"], erasure["overturned"]), (1, [corrected]))
    equal([hit[-1] for hit in call(stage, "find", path="*")], ["misread", "misread"])


@scenario(MODULES, has_own_cluster=True, needs_keys=True)
def erasure_names_the_archives_that_are_left(stage):
    send(stage, "own", "acme", stage.pool)
    with tempfile.TemporaryDirectory() as folder:
        stage.cluster.run("archive", "--create", folder)
        stage.cluster.run("archive", stage.pool, "--to", folder)
        equal(call(stage, "erase", labels=ACME)["archives_left"], [folder])
