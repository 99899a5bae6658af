"""Erases one of five customers while the command and the leader are killed.

Images pass a route, an archive and two pools. The second pool retains nothing, and its crops lack the customer's label,
so only their family leads to them.
"""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

from harness.checks import TIMEOUT, equal, until
from harness.cluster import Cluster
from heliograph import Heliograph, Output, PassOn, Result
from shape import chosen

CUSTOMERS = ["acme", "birch", "cedar", "delta", "elm"]
WORKERS = 16
ERASE = ["erase", "--everywhere", "--label=customer=acme", "--derived", "--json"]


def finish(cluster, *arguments):
    """For commands that take long."""
    return cluster.run(*arguments, timeout=40 * TIMEOUT)


def fill(cluster, images):
    cluster.run("register", "archive", "judged", "crops", "again", "--retain-for=1d")
    cluster.run("register", "detect", "--pool", "--retain-for=1d")
    cluster.run("register", "classify", "--pool", "--retain-for=off")
    cluster.run("route", "add", "line", "--to=archive,detect")
    for number in range(images):
        file = cluster.folder / "card" / CUSTOMERS[number % 5] / f"{number}.jpg"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{CUSTOMERS[number % 5]} {number} picture")
    finish(cluster, "send", "card", "-r", "--to=line", "--labels-from-path={customer}/*")

    def detect(images):
        return {image: PassOn(outputs=[Output(image.read() + b" crop", to="classify")]) for image in images}

    def classify(images):
        crops = {image: Output(image.read() + b" crop", to="crops", remove_labels="customer") for image in images}
        return {image: Result(crop.data + b" judged", outputs=[crop]) for image, crop in crops.items()}

    def work(handler):
        helio = Heliograph(cluster.urls, key_file=cluster.folder / "tester.pem")
        helio.work(handler.__name__, handler, result_to="judged", forever=False, batch=64)

    # A worker waits for each output, so one alone would take half an hour.
    with ThreadPoolExecutor(WORKERS) as threads:
        for handler in (detect, classify):
            list(threads.map(work, [handler] * WORKERS))
            print(f"the pool {handler.__name__} is empty", flush=True)


def erased(cluster):
    events = json.loads(cluster.request("GET", "audit", action="erase"))["events"]
    assert all(event["by"] == "admin" and "customer=acme" in event["detail"] for event in events), events
    return sum(event["images"] for event in events)


def erase_through_kills(cluster, due):
    equal(json.loads(finish(cluster, *ERASE, "--dry-run"))["images"], due)
    leader = json.loads(cluster.run("status", "--json"))["leader"]
    with cluster.spawn("erase", *ERASE, "--yes") as command:
        until("the first erasure", lambda: erased(cluster), 10 * TIMEOUT, every=0)
        cluster.nodes[leader].send_signal(signal.SIGKILL)
        command.kill()
    cluster.start_node(leader)
    print(f"killed the command and the leader after {erased(cluster)} of {due} images")
    finish(cluster, *ERASE, "--yes")
    equal(erased(cluster), due)


def contents(folder):
    return sorted(file.read_text() for file in folder.rglob("*.jpg"))


def test_customer_is_erased_through_kills(helio, folder, pytestconfig):
    images = pytestconfig.option.images
    assert images % len(CUSTOMERS) == 0
    others = sorted(f"{CUSTOMERS[number % 5]} {number} picture" for number in range(images) if number % 5)
    with Cluster(helio, folder / "cluster", chosen().pinned(keys=True, nodes=3)) as cluster:
        fill(cluster, images)
        erase_through_kills(cluster, 3 * images // 5)
        found = [json.loads(line) for line in finish(cluster, "find", "--everywhere", "--json").splitlines()]
        equal([image for image in found if "acme" in json.dumps(image)], [])
        # An image is in the archive and the first pool, and passed on. Its crop has a result and a crop.
        equal(len(found), 5 * len(others))
        finish(cluster, "replay", "detect", "--to=again")
        equal(len(finish(cluster, "find", "again", "--json").splitlines()), len(others))
        until("the trail's line", lambda: all("customer=acme" in log.read_text() for log in cluster.folder.glob("node-*.log")))
        cluster.kill()
        finish(cluster, "salvage", *sorted(cluster.folder.glob("data-?")), "--retained", "--out=saved")
    for inbox, ending in [("archive", ""), ("again", ""), ("crops", " crop crop")]:
        equal(contents(cluster.folder / "saved" / inbox), sorted(text + ending for text in others))
    equal([text for text in contents(cluster.folder / "saved") if "acme" in text], [])
