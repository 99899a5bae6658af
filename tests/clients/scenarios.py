"""Scenarios that every client must pass, written once. They check that it never loses or alters an image.

A scenario is a function `test_*(context)` in this folder. It gives jobs to a program that uses the client: user.py and user_asyncio.py
in net/python/tests/client/programs, or user.mjs in net/typescript/tests. Those about addresses take a `stage` instead, and give
orders to camera.py or camera.mjs. Scenarios use only Python's standard library and our module.

`pytest` in net/python imports them. `npm test` in net/typescript and tests/doors/routes call this program, with tests/ in PYTHONPATH:

    python3 -m clients.scenarios list                             prints each one's FIXTURE, its name, and `slow` if it is
    python3 -m clients.scenarios serve FIXTURE                    starts the nodes, prints their CLUSTER, and ends them when the input ends
    python3 -m clients.scenarios run CLUSTER SCENARIO COMMAND...  runs one; COMMAND starts the program that uses the client

FIXTURE is `context` or `stage`. For `context`, CLUSTER is JSON with the fields of `SharedCluster`.
"""

import contextlib
import copy
import inspect
import json
import pickle
import signal
import sys
from pathlib import Path

from clients import addresses, ahead, history, isolated_nodes, outputs, receiving, sending, shared_cluster, slow_nodes, stage, typescript, working
from clients.context import ScenarioContext
from clients.machines import PORT
from harness.checks import HELIO, workspace

THROUGH_A_GATEWAY = "_through_a_gateway"
SCENARIOS = {
    name.removeprefix("test_"): scenario
    for module in (sending, receiving, working, outputs, history, ahead, addresses, slow_nodes, isolated_nodes, typescript)
    for name, scenario in vars(module).items()
    if name.startswith("test_")
}


def fixture_of(scenario):
    (name,) = inspect.signature(scenario).parameters
    return name


def list_scenarios():
    for name, scenario in SCENARIOS.items():
        fixture = fixture_of(scenario)
        mark = ["slow"] if hasattr(scenario, "is_slow") or fixture == "stage" else []
        print(fixture, name, *mark)
        if hasattr(scenario, "runs_through_a_gateway"):
            print(fixture, name + THROUGH_A_GATEWAY, *mark)


def serve(fixture):
    with workspace("clients") as folder, contextlib.ExitStack() as stack:
        if fixture == "context":
            started = stack.enter_context(shared_cluster.running(HELIO, folder / "cluster"))
            print(json.dumps(started._asdict()), flush=True)
        else:
            clusters = stage.Clusters(*map(copy.copy, stack.enter_context(stage.running(HELIO, folder))))
            for cluster in clusters:
                cluster.nodes = {}  # The processes stay ours.
            (folder / "clusters.pickle").write_bytes(pickle.dumps(clusters))
            print(folder / "clusters.pickle", flush=True)
        sys.stdin.read()


def run(served, name, *command):
    scenario = SCENARIOS[name.removesuffix(THROUGH_A_GATEWAY)]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # So that the scenario's processes end, too.
    with contextlib.ExitStack() as stack:
        if fixture_of(scenario) == "context":
            scenario(ScenarioContext(stack, shared_cluster.SharedCluster(**json.loads(served)), command))
        else:
            port = stage.GATEWAY_PORT if name.endswith(THROUGH_A_GATEWAY) else PORT
            scenario(stage.Stage(stack, pickle.loads(Path(served).read_bytes()), command, port))


COMMANDS = {"list": list_scenarios, "serve": serve, "run": run}
if len(sys.argv) < 2 or sys.argv[1] not in COMMANDS:
    sys.exit(__doc__)
if not HELIO.is_file():
    sys.exit(f"{HELIO} is no program: run `cargo build`, or put the program's path into HELIO")
COMMANDS[sys.argv[1]](*sys.argv[2:])
