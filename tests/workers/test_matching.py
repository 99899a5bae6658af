"""Draws paths, labels and rules. `route test`, the route, `find`, `replay --before-route` and `erase` must agree with a model."""

import json
import os
import random
import re
import unicodedata

import pytest

from harness.checks import equal

SEED = int(os.environ.get("HELIO_SEED") or random.randrange(1 << 32))
WORDS = ["Pr\u00fcfung", "prufung", "\u03bf\u03b4\u03cc\u03c2", "\u0419\u043e\u0434", "\ud55c", "\u00c5", "line"]
VALUES = ["fail", "FAIL", "7", "7.0", "7.00", "r\u00e9ussi", "re\u0301ussi"]
IMAGES = 16
RULES = 6


def spelled(draw, word):
    return unicodedata.normalize(draw.choice(["NFC", "NFD"]), draw.choice([word, word, word.upper(), word.lower()]))


def composed(text):
    return unicodedata.normalize("NFC", text)


def same_value(one, other):
    return composed(one).removesuffix(".0") == composed(other).removesuffix(".0")


def matches(rule, image):
    pattern, wanted = rule
    path, value = image
    expression = ".*".join(map(re.escape, composed(pattern).casefold().split("*")))
    names = [path] if "/" in pattern else [path, path.rpartition("/")[2]]
    is_same = wanted is None or same_value(wanted, value)
    return is_same and any(re.fullmatch(expression, composed(name).casefold()) for name in names)


def follows(rule, rules, image):
    """A route ignores the case of a value, unless one of its rules matches that spelling."""
    path, value = image
    if rule[1] is None or same_value(rule[1], value):
        return matches(rule, image)
    has_own_rule = any(other[1] is not None and matches(other, image) for other in rules)
    return not has_own_rule and matches((rule[0], rule[1].lower()), (path, value.lower()))


def flags_of(rule):
    pattern, wanted = rule
    return [f"--path={pattern}", *([] if wanted is None else [f"--label=v={wanted}"])]


@pytest.mark.workers(["command"])
def test_rules_searches_and_erasing_agree(scenario):
    (scenario.folder / "seed.log").write_text(f"HELIO_SEED={SEED}")
    draw = random.Random(SEED)
    cluster = scenario.cluster
    words = draw.sample(WORDS, 3)

    def word():
        return spelled(draw, draw.choice(words))

    def places(inbox, *filters):
        return sorted(int(image["labels"]["n"]) for image in cluster.find(inbox, *filters))

    images = [(f"{word()}/{word()}.jpg", draw.choice(VALUES)) for _ in range(IMAGES)]
    shapes = ["*/{}/*", "*{}*", "{}.*", "*/{}.JPG", "*"]
    rules = [(draw.choice(shapes).format(word()), draw.choice([None, draw.choice(VALUES)])) for _ in range(RULES)]
    route = f"route-{scenario.folder.name}"
    targets = [f"{route}-{number}" for number in range(RULES)]
    everything = scenario.receiver
    cluster.run("register", *targets)
    cluster.run("route", "add", route, "--to", everything)

    # Half of the rules come before the images. The others get theirs by a replay.
    late = RULES // 2
    for rule, target in zip(rules[:late], targets):
        cluster.run("route", "add", route, *flags_of(rule), "--to", target)
    for number, (path, value) in enumerate(images):
        cluster.request("POST", "images", b"image", **{"from": "camera", "to": route, "path": f"{route}/{path}", "label": [f"v={value}", f"n={number}"]})
    images = [(f"{route}/{path}", value) for path, value in images]
    for rule, target in zip(rules[late:], targets[late:]):
        cluster.run("route", "add", route, *flags_of(rule), "--to", target)
    cluster.run("replay", everything, "--before-route", route, "--to", ",".join(targets))

    for position, (rule, target) in enumerate(zip(rules, targets)):
        present = rules[:late] if position < late else rules
        routed = [number for number, image in enumerate(images) if follows(rule, present, image)]
        found = [number for number, image in enumerate(images) if matches(rule, image)]
        equal((rule, places(target), places(everything, *flags_of(rule))), (rule, routed, found))
    for path, value in images:
        told = json.loads(cluster.run("route", "test", route, path, f"--label=v={value}", "--json"))["to"]
        equal((path, told), (path, [everything, *(target for rule, target in zip(rules, targets) if follows(rule, rules, (path, value)))]))

    # Erasing minds the case.
    cluster.run("inbox", everything, "--out", scenario.folder / "received")
    erased = draw.choice(images)[0]
    cluster.run("erase", unicodedata.normalize(draw.choice(["NFC", "NFD"]), erased), "--all", "--yes")
    if cluster.shape.history:
        equal(places(everything), [number for number, (path, _) in enumerate(images) if composed(path) != composed(erased)])
