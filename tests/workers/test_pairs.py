"""Where two features meet. docs/design/pairs.md has all pairs, and names the tests for those that are not here."""

import json
import secrets
import traceback

from harness.checks import equal, pause, until
from harness.cluster import Cluster
from scenarios import MODULES, matches, scenario
from stage import tag_of

#: As many labels as a sender may give, and as many more as workers may add.
SENT = {f"sent{number}": "x" * 56 for number in range(10, 42)}
ADDED = {f"added{number}": "y" * 55 for number in range(10, 42)}
CROP = 'cp "$0" "$HELIO_OUTPUTS/crop"; echo result'


def names(stage, *words):
    return [f"{word}-{stage.folder.name}" for word in words]


def flags(labels):
    return [f"--label={key}={value}" for key, value in labels.items()]


def send(cluster, to, *tags):
    """Returns the ids. An image's bytes are its name."""
    query = {"from": "camera", "to": to}
    return [json.loads(cluster.request("POST", "images", tag.encode(), name=tag, **query))["image"] for tag in tags]


def waiting(cluster, inbox):
    return [tag_of(image["name"]) for image in cluster.images(inbox) if not image.get("is_erased")]


def history(cluster, inbox, **filters):
    return json.loads(cluster.request("GET", f"inboxes/{inbox}/history", **filters))["images"]


def retained(cluster, inbox):
    return [tag_of(image["name"]) for image in history(cluster, inbox, state="received")]


def becomes(look, *arguments, expected):
    until(f"{look.__name__} of {arguments[-1]} to be {expected}", lambda: look(*arguments) == expected)


def refused(cluster, code, pattern, *arguments):
    ended = cluster.attempt(*arguments)
    matches(f"{ended.returncode}: {ended.stderr}", f"^{code}: .*{pattern}")


def work(cluster, pool, *options, script=CROP):
    """Empties the pool. Returns the reasons of the images that have failed."""
    ended = cluster.attempt("work", pool, *options, "--", "sh", "-c", script, "{}")
    left = cluster.images(pool)
    assert ended.returncode == 0 or left, ended.stderr
    return [image.get("work", {}).get("reason") or ended.stderr for image in left]


def receive(stage, cluster, inbox, *options):
    """Empties an inbox, and returns the sidecars of its images."""
    folder = stage.folder / f"in-{inbox}"
    cluster.run("inbox", inbox, "--out", folder, "--sidecar=json", "--wait=0", *options)
    return [json.loads(file.read_text()) for file in sorted(folder.glob("[0-9]*.json"))]


def file_of(stage, name):
    (stage.folder / name).write_text(name)
    return stage.folder / name


class Lease:
    """A worker over HTTP, which has the image at this place."""

    def __init__(self, cluster, pool, place):
        self.cluster = cluster
        self.lease = f"pools/{pool}/leases/{secrets.token_hex(8)}"
        self.image = f"pools/{pool}/images/{place}"
        answer = json.loads(cluster.request("PUT", self.lease, place=place))
        equal(answer["image"]["place"], place)
        self.inbox = answer["inbox"]

    def give_back(self, how):
        self.cluster.request("POST", f"{self.lease}/back", inbox=self.inbox, how=how)

    def post(self, what, to=None, body=None):
        """Returns the status."""
        query = f"inbox={self.inbox}" + (f"&from=model&to={to}" if to else "")
        return self.cluster.exchange("POST", f"/v1/{self.image}/{what}?{query}", body)[0]


@scenario()
def erased_image_of_a_running_job_gets_no_result_and_stops_no_worker(stage):
    tags = ["plain.wait", "crops.crops.wait", "lazy.lazy.wait", "passed.pass.wait"]
    worker = stage.start(prefetch=0)
    for name in tags:
        [image] = send(stage.cluster, stage.pool, name)
        stage.begun(tag_of(name))
        stage.cluster.run("erase", image, "--yes")
        stage.release(tag_of(name))
    stage.works("next")
    equal([stage.results(), stage.work()], [["next"], {}])
    equal([tag for tag in retained(stage.cluster, stage.pool) if tag != "next"], [])
    worker.stop()


@scenario(MODULES)
def receiver_goes_on_if_its_image_is_dropped_before_or_after_it_is_read(stage):
    stage.cluster.request("PUT", f"inboxes/{stage.receiver}/rules", max_images=1, drops_oldest="true")
    stage.send("unread.lazy.wait", to=stage.receiver)
    stage.allow("--receive", stage.receiver)
    receiver = stage.start_receiver()
    stage.begun("unread")
    for former, name in [("unread", "read.wait"), ("read", "last")]:
        stage.send(name, to=stage.receiver)
        stage.until(f"the drop of {former}", lambda name=name: stage.results() == [tag_of(name)])
        stage.release(former)
        stage.begun(tag_of(name))
    stage.until("the acknowledgement", lambda: not stage.results())
    receiver.stop()
    equal([call.tag for call in stage.calls()], ["unread", "read", "last"])
    equal([name for name in stage.received() if name != "read.wait"], ["last"])


@scenario(["command"])
def each_target_of_a_route_has_its_own_limits_and_history_and_erasing_reaches_all(stage):
    cluster = stage.cluster
    route, archive, preview = names(stage, "line", "archive", "preview")
    cluster.run("register", archive, "--retain-for=1d", "--max-images=3")
    cluster.run("register", preview, "--retain-for=off")
    stage.rules(max_images=1, drops_oldest="true")
    cluster.run("route", "add", route, "--to", f"{archive},{preview},{stage.pool}")

    # A full pool whose only image is leased blocks nobody. A full archive blocks all.
    [first] = send(cluster, route, "a")
    lease = Lease(cluster, stage.pool, 1)
    last = send(cluster, route, "b", "c")[-1]
    becomes(waiting, cluster, stage.pool, expected=["a", "c"])
    refused(cluster, 9, "too much waits", "send", file_of(stage, "d"), "--to", route)
    equal([waiting(cluster, name) for name in (preview, stage.pool)], [["a", "b", "c"], ["a", "c"]])

    # Retained images leave room, and dropped ones are not retained.
    receive(stage, cluster, archive)
    receive(stage, cluster, preview)
    equal([retained(cluster, name) for name in (archive, preview, stage.pool)], [["a", "b", "c"], [], []])
    cluster.run("erase", last, "--yes")
    equal([retained(cluster, archive), waiting(cluster, stage.pool)], [["a", "b"], ["a"]])
    send(cluster, route, "d")

    # The lease outlasts the route.
    cluster.run("route", "remove", route, "--all", "--yes")
    equal(lease.post("result", stage.receiver, b"result"), 201)
    equal(cluster.images(stage.receiver)[0]["labels"], {"input": first})


@scenario(["command"])
def no_limit_retention_or_replay_takes_a_leased_image_from_its_worker(stage):
    cluster = stage.cluster
    [copies] = names(stage, "copies")
    cluster.run("register", copies)
    cluster.run("register", stage.pool, "--retain-for=1d")
    send(cluster, stage.pool, "done", "passed", "late", "back", "failed", "fresh")
    done, passed, late, back, failed = (Lease(cluster, stage.pool, place) for place in range(1, 6))
    equal(done.post("outputs/1", stage.receiver, b"crop"), 201)
    equal(done.post("result", stage.receiver, b"result"), 201)
    equal(passed.post("forward", stage.receiver), 201)
    failed.give_back("rejected")
    equal(retained(cluster, stage.pool), ["done", "passed"])
    cluster.run("replay", stage.pool, "--to", copies)

    cluster.run("register", stage.pool, "--retain-for=off", "--yes")
    becomes(retained, cluster, stage.pool, expected=[])
    equal([waiting(cluster, stage.pool), stage.leased()], [["late", "back", "failed", "fresh"], 2])

    cluster.run("register", stage.pool, "--retain-for=1d", "--ttl=1s", "--yes")
    becomes(waiting, cluster, stage.pool, expected=["late", "back"])
    back.give_back("untouched")
    equal(late.post("result", stage.receiver, b"in time"), 201)
    becomes(waiting, cluster, stage.pool, expected=[])
    equal(retained(cluster, stage.pool), [])

    # What was made of the images outlasts them.
    def bytes_of(inbox):
        places = [image["place"] for image in cluster.images(inbox)]
        return [cluster.request("GET", f"inboxes/{inbox}/{place}").decode() for place in places]

    equal(bytes_of(stage.receiver), ["crop", "result", "passed", "in time"])
    equal(bytes_of(copies), ["done", "passed", "late", "back", "failed", "fresh"])


@scenario(["command"])
def replayed_input_is_worked_on_anew_and_replayed_results_keep_their_labels(stage):
    cluster = stage.cluster
    [copies] = names(stage, "copies")
    cluster.run("register", copies, stage.pool, "--retain-for=1d")
    cluster.run("send", file_of(stage, "cat"), "--from=camera", "--to", stage.pool, *flags(SENT))
    options = ["--result-to", stage.receiver, *flags(ADDED)]
    equal(work(cluster, stage.pool, *options), [])
    cluster.run("replay", stage.pool, "--to", stage.pool)
    equal(work(cluster, stage.pool, *options), [])
    made = cluster.images(stage.receiver)
    inputs = [image["id"] for image in history(cluster, stage.pool)]
    equal([image["name"] for image in made], ["crop", "cat"] * 2)
    equal([image["labels"]["input"] for image in made], [inputs[0], inputs[0], inputs[1], inputs[1]])

    cluster.run("replay", stage.receiver, "--to", copies)
    replayed = [(image["labels"], image["origin"]) for image in cluster.images(copies)]
    equal(replayed, [(image["labels"], "camera") for image in made])

    # A replay does not open a circle.
    cluster.run("replay", stage.receiver, "--place=1", "--to", stage.pool)
    matches(str(work(cluster, stage.pool, *options)), "would never end")

    # An output goes with its forwards. Its input and the result stay.
    cluster.run("erase", made[0]["id"], "--yes")
    equal([waiting(cluster, name) for name in (stage.receiver, copies)], [["cat", "crop", "cat"]] * 2)
    equal([waiting(cluster, stage.pool), retained(cluster, stage.pool)], [[], ["cat", "cat"]])


@scenario(["command"])
def replay_drops_nothing_and_passes_over_an_erased_image_which_leaves_room(stage):
    cluster = stage.cluster
    images = send(cluster, stage.receiver, "a", "b", "c", "d")
    cluster.run("erase", images[1], "--yes")
    stage.rules(max_images=2, drops_oldest="true")
    replay = ["replay", stage.receiver, "--to", stage.pool, "--timeout=2"]
    refused(cluster, 9, "1 image", *replay)
    equal(waiting(cluster, stage.pool), ["a", "c"])
    cluster.run("erase", images[0], "--yes")
    cluster.run(*replay)
    equal(waiting(cluster, stage.pool), ["c", "d"])


@scenario(["command"])
def sealed_images_are_dropped_erased_and_routed_without_their_details(stage):
    cluster = stage.cluster
    route, vault, sick = names(stage, "line", "vault", "sick")
    key = ["--seal-key", stage.folder / "seal-key"]
    cluster.run("register", stage.pool, "--pool", "--seal", *key, "--max-images=2", "--when-full=drop-oldest")
    cluster.run("register", vault, "--seal", *key)
    cluster.run("register", sick)
    cluster.run("route", "add", route, "--label=diagnosis=fracture", "--to", sick)
    cluster.run("route", "add", route, "--default", "--to", stage.receiver)
    refused(cluster, 3, "seal", "route", "add", route, "--to", vault)
    refused(cluster, 3, "route", "register", sick, "--seal", *key)

    files = [file_of(stage, f"{stage.pool}-{letter}") for letter in "abc"]
    cluster.run("send", *files, "--to", stage.pool, "--label=diagnosis=fracture")
    until("the drop", lambda: [image["place"] for image in cluster.images(stage.pool)] == [2, 3])
    cluster.run("replay", stage.pool, "--to", vault)
    refused(cluster, 15, "sealed", "erase", files[2].name, "--yes")
    refused(cluster, 3, "still wait", "erase", stage.pool, "2", "--yes")
    cluster.run("erase", cluster.images(stage.pool)[0]["id"], "--yes")
    equal(len(waiting(cluster, vault)), 1)

    # Rules see the inherited labels only if the worker reveals them.
    equal(work(cluster, stage.pool, *key, "--result-to", route), [])
    equal([waiting(cluster, sick), waiting(cluster, stage.receiver)], [[], ["crop", "result"]])
    cluster.run("replay", vault, "--to", stage.pool)
    equal(work(cluster, stage.pool, *key, "--result-to", route, "--reveal-details"), [])
    equal(waiting(cluster, sick), ["crop", files[2].name])


@scenario(["command"])
def outputs_do_not_multiply_in_a_circle_through_a_sealed_pool(stage):
    cluster = stage.cluster
    [sealed] = names(stage, "sealed")
    key = ["--seal-key", stage.folder / "seal-key"]
    cluster.run("register", sealed, "--pool", "--attempts=1", "--seal", *key)
    stage.send("cat")
    equal(work(cluster, stage.pool, "--outputs-to", sealed), [])
    equal(work(cluster, sealed, *key, "--result-to", stage.pool, script="cat"), [])
    matches(str(work(cluster, stage.pool, "--outputs-to", sealed)), "would never end")


@scenario(["command"])
def label_of_a_worker_does_not_open_a_circle_of_outputs(stage):
    cluster = stage.cluster
    [other] = names(stage, "other")
    cluster.run("register", other, "--pool", "--attempts=1")
    stage.send("cat")
    equal(work(cluster, stage.pool, "--outputs-to", other), [])
    equal(work(cluster, other, "--pass-on", "--result-to", stage.pool, script="echo output_of=camera"), [])
    matches(str(work(cluster, stage.pool, "--outputs-to", other)), "would never end")


@scenario(["command"])
def backfill_gives_a_pool_none_of_its_own_results(stage):
    cluster = stage.cluster
    [route] = names(stage, "line")
    cluster.run("route", "add", route, "--to", stage.receiver)
    stage.send("result")
    equal(work(cluster, stage.pool, "--result-to", route, script="cat"), [])
    send(cluster, route, "photo")
    cluster.run("route", "add", route, "--to", stage.pool)
    cluster.run("replay", stage.receiver, "--before-route", route, "--to", stage.pool)
    equal(waiting(cluster, stage.pool), ["photo"])


@scenario(["command"])
def place_of_an_erased_image_pushes_no_image_out(stage):
    cluster = stage.cluster
    cluster.run("register", stage.receiver, "--max-images=3", "--when-full=drop-oldest")
    cluster.run("erase", send(cluster, stage.receiver, "a", "b", "c")[1], "--yes")
    send(cluster, stage.receiver, "d")
    pause(2)
    equal(waiting(cluster, stage.receiver), ["a", "c", "d"])


# Links. `west` is the shared cluster, and `east` a single node.


def link(source, name, target):
    access = []
    if target.shape.keys:
        access = ["--access", target.folder / f"{name}.pem"]
        target.run("keys", "client", name, "--link", "--out", access[1])
    source.run("link", "add", name, f"{target.hosts[0]}:7400", *access)


def register_there(west, east, name, *rules):
    east.run("register", name, *rules)
    west.run("register", f"{name}@east")
    return f"{name}@east"


def results_and_outputs_cross_a_link_with_all_their_labels_also_sealed(stage, west, east):
    [pool] = names(stage, "labelling")
    key = ["--seal-key", stage.folder / "seal-key"]
    west.run("register", pool, "--pool", "--attempts=1")
    for name, rules, opening in [("plain", [], []), ("vault", ["--seal", *key], key)]:
        there = register_there(west, east, name, *rules)
        for options, script in [([], CROP), (["--pass-on"], "true")]:
            west.run("send", file_of(stage, "cat"), "--from=camera", "--to", pool, *flags(SENT))
            equal(work(west, pool, "--result-to", there, *flags(ADDED), *options, script=script), [])
        until("the arrival", lambda name=name: len(east.images(name)) == 3)
        arrived = receive(stage, east, name, *opening)
        equal([(image["name"], len(image["labels"])) for image in arrived], [("crop", 67), ("cat", 65), ("cat", 65)])
        assert all(image["labels"].items() > {**SENT, **ADDED}.items() for image in arrived), arrived


def replay_crosses_a_link_and_each_cluster_has_its_own_history_and_limits(stage, west, east):
    [archive] = names(stage, "archive")
    west.run("register", archive, "--retain-for=1d")
    there = register_there(west, east, "copies", "--retain-for=1d", "--max-images=2", "--when-full=drop-oldest")
    first = send(west, f"{archive},{there}", "a")[0]
    becomes(waiting, east, "copies", expected=["a"])
    receive(stage, east, "copies")
    west.run("erase", first, "--yes")
    equal(retained(east, "copies"), ["a"])

    send(west, there, "b", "c", "d")
    becomes(waiting, east, "copies", expected=["c", "d"])

    there = register_there(west, east, "again")
    send(west, archive, "e")
    west.run("replay", archive, "--to", there)
    becomes(waiting, east, "again", expected=["e"])
    equal(east.images("again")[0]["origin"], "camera")


def replay_over_a_link_does_not_wait_for_an_inbox_that_drops(stage, west, east):
    [archive] = names(stage, "old")
    west.run("register", archive)
    there = register_there(west, east, "preview", "--max-images=1", "--when-full=drop-oldest")
    send(east, "preview", "live")
    send(west, archive, "old")
    west.run("replay", archive, "--to", there, "--from=operator")
    becomes(waiting, east, "preview", expected=["old"])


def target_in_another_cluster_is_backfilled_once(stage, west, east):
    archive, route = names(stage, "earlier", "backfilled")
    west.run("register", archive)
    there = register_there(west, east, "late")
    west.run("route", "add", route, "--to", archive)
    west.run("route", "add", route, "--path=a", "--to", there)
    send(west, route, "a", "b")
    west.run("route", "add", route, "--path=b", "--to", there)
    try:
        west.run("replay", archive, "--before-route", route, "--to", there)
        send(west, there, "end")
        until("the arrival", lambda: "end" in waiting(east, "late"))
        equal(waiting(east, "late"), ["a", "b", "end"])
    finally:
        west.run("route", "remove", route, "--all", "--yes")


def pool_of_the_same_name_in_another_cluster_is_no_circle(stage, west, east):
    there = register_there(west, east, stage.pool, "--pool", "--attempts=1")
    east.run("register", "crops")
    stage.send("cat")
    equal(work(west, stage.pool, "--outputs-to", there), [])
    becomes(waiting, east, stage.pool, expected=["crop"])
    equal(work(east, stage.pool, "--outputs-to", "crops"), [])
    equal(waiting(east, "crops"), ["crop"])


def outage_of_a_link_holds_no_lease_and_erased_images_do_not_cross_afterwards(stage, west, east):
    [pool] = names(stage, "cut")
    west.run("register", pool, "--pool")
    there = register_there(west, east, "later")
    east.kill()
    try:
        images = send(west, there, "first", "a", "second", "b")
        send(west, pool, "c")
        equal(Lease(west, pool, 1).post("result", there, b"result"), 201)
        equal(waiting(west, pool), [])
        for image in images[::2]:
            west.run("erase", image, "--yes")
    finally:
        east.start()
    until("the arrival", lambda: len(waiting(east, "later")) >= 3)
    equal(sorted(image["name"] for image in east.images("later")), ["a", "b", "c"])


LINK_PAIRS = [
    results_and_outputs_cross_a_link_with_all_their_labels_also_sealed,
    replay_crosses_a_link_and_each_cluster_has_its_own_history_and_limits,
    replay_over_a_link_does_not_wait_for_an_inbox_that_drops,
    target_in_another_cluster_is_backfilled_once,
    pool_of_the_same_name_in_another_cluster_is_no_circle,
    outage_of_a_link_holds_no_lease_and_erased_images_do_not_cross_afterwards,
]


@scenario(["command"])
def link_meets_every_other_feature(stage):
    """The parts share one linked cluster, since that costs more than they do. Each runs even if another has failed."""
    west = stage.cluster
    failures = []
    with Cluster(west.helio, stage.folder / "east", west.shape.pinned(nodes=1)) as east:
        east.request("GET", "inboxes")
        link(west, "east", east)
        for part in LINK_PAIRS:
            try:
                part(stage, west, east)
            except AssertionError:
                failures.append(traceback.format_exc())
    assert not failures, "\n".join(failures)
