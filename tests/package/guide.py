"""Follows the guide, the pages of docs/, on five machines with the package and a real systemd. Fails if the guide has a command that was not run.
guide.py ROOT PACKAGE WORK"""

import hashlib
import json
import re
import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from machines import Machine, Page, host, make_network, wait_for

TOP = Path(__file__).parents[2]
DOCS = TOP / "docs"
#: `tests/doors` covers this page. Only its first requests are run here.
HTTP_PAGE = TOP / "docs/api/http.md"
#: `tests/doors` carries the tutorial out, and `net/python/tests` and `tests/recipes` the page on cameras.
OTHER_PAGES = (HTTP_PAGE, TOP / "docs/start/tutorial.md", TOP / "docs/guides/cameras.md")
GENERATED = (TOP / "docs/reference/commands.md", TOP / "docs/reference/metrics.md")
PATHS = [page for page in sorted(DOCS.glob("*/*.md")) if page not in OTHER_PAGES + GENERATED and page.parent.name != "design"]
PAGES = [page.read_text() for page in PATHS]
FIRST_REQUESTS = re.search("```\ncurl -X PUT .*?```", HTTP_PAGE.read_text(), re.DOTALL)[0]
PARTS = "".join([*PAGES, FIRST_REQUESTS]).split("```")
CONFIGURATIONS = [block for block in PARTS[1::2] if block.startswith("\nnode =")]
#: A block that names its language is an example, and has no commands.
BLOCKS = [block for block in PARTS[1::2] if block.startswith("\n") and "\nnode =" not in block]
LINES = [line for block in BLOCKS for line in block.splitlines() if line]
QUOTED = [quoted for text in PARTS[::2] for quoted in re.findall("`([^`\n]+)`", text)]
PROGRAMS = {line.split()[0] for line in LINES} | {"age-keygen", "chown", "ulimit", "cargo", "docker", "helio-bench"}
COMMANDS = set(LINES) | {quoted for quoted in QUOTED if quoted.split()[0] in PROGRAMS}
#: These machines have no cargo.
ELSEWHERE = {"cargo build --release", "cargo run --release -p bench --"}
SERVICES = Page(TOP / "docs/operate/production.md")
# The formulas for sizing have nothing to run, and `tests/cluster` applies the definitions.
for part in ["disk per node =", "bytes per image =", "[settings]"]:
    SERVICES.block(part)
INSPECTING = Page(TOP / "docs/operate/inspecting.md")
CLUSTER = Page(TOP / "docs/operate/cluster.md")
RECOVERY = Page(TOP / "docs/operate/recovery.md")
SECURITY = Page(TOP / "docs/operate/security.md")
BENCHMARKING = Page(TOP / "docs/operate/benchmarking.md")
DATA = "/var/lib/heliograph/node"
HTTP = "http://127.0.0.1:7480"

done = set()


def filled(command: str, more: str = "", put=None) -> str:
    """A command of the guide, with values in place of its placeholders and perhaps more arguments."""
    assert command in COMMANDS, f"the guide does not say: {command}"
    done.add(command)
    for placeholder, value in (put or {}).items():
        command = command.replace(placeholder, value)
    return f"{command} {more}"


def follow(machine: Machine, command: str, more: str = "", put=None, code: int = 0) -> str:
    return machine.run(filled(command, more, put), code)


def follow_block(machine: Machine, part: str, put=None) -> str:
    """Runs the one block of the guide that has this part, as it stands."""
    blocks = [block for block in BLOCKS if part in block]
    assert len(blocks) == 1, f"{len(blocks)} blocks have: {part}"
    lines = blocks[0].strip().splitlines()
    machine.profile += "".join(f"{line}\n" for line in lines if line.startswith("export"))
    return "".join(follow(machine, line, put=put) for line in lines)


def status(machine: Machine) -> dict:
    return json.loads(follow(machine, "helio status --json", "|| true") or "{}")


def wait_until_up(machine: Machine, count: int) -> None:
    is_up = lambda node: node["up"] and node["answered"] and not node["healing"]
    wait_for(f"{count} nodes are up", lambda: sum(map(is_up, status(machine).get("nodes", []))) == count)


def install(machine: Machine, package: str) -> None:
    shutil.copy(package, machine.home / re.search(r"heliograph_\S+", "".join(BLOCKS))[0])
    shutil.copy(TOP / "tools/images/chelsea.png", machine.home / "cat.png")
    (machine.home / ".curlrc").write_text("fail-with-body\n")
    follow_block(machine, "apt install")
    machine.run("systemctl is-active heliograph", code=3)


def start_node(machine: Machine, owner: Machine, number: int, configuration: str) -> None:
    shutil.copy(owner.home / f"heliograph-keys/node-{number}.pem", machine.home)
    own, mark, members = configuration.partition("[[members]]")
    if number != 4:
        own = own.replace("= 1", f"= {number}").replace("node-1", f"node-{number}")
    (machine.root / "etc/heliograph/node.toml").write_text(own + mark + members)
    follow_block(machine, "install -g", put={"node-1": f"node-{number}"})


def single_node(alone: Machine) -> None:
    alone.run("helio send --help; ulimit -Hn")
    for command in ["helio doctor --data DIR", "ulimit -l"]:
        follow(alone, command, put={"DIR": "/srv/new"})
    follow_block(alone, "--machine-cpus")
    follow_block(alone, "journalctl")
    follow_block(alone, "--out pictures")
    alone.run("cmp cat.png pictures/*1-cat.png")
    for _ in range(2):
        follow(alone, "helio send --idempotency-key KEY", "cat.png --to gallery")
    put = {"NAME": "gallery", "PLACE": "2", "FILE": "copy.png"}
    assert follow(alone, "helio peek NAME", put=put).count("cat.png") == 1
    follow(alone, "helio peek NAME PLACE --out FILE", "; cmp cat.png copy.png", put)
    assert "gallery" in follow(alone, "helio list")

    follow_block(alone, "tar --create")
    alone.run("mkdir copy; tar --extract --file backup.tar -C copy")
    assert "clean:" in follow(alone, "helio log verify DIR --images", put={"DIR": "copy/node"})
    alone.run("cp --reflink=never cat.png unshared.png; tar --sparse --create --file /dev/null copy")
    follow(alone, "helio salvage", "copy/node --out saved; cmp cat.png saved/gallery/cat.png")
    assert "gallery" in alone.run("helio log dump --json copy/node")
    follow(alone, "helio drop NAME PLACE --yes", put=put)
    alone.run(f"systemctl stop heliograph; rm -r {DATA}")
    follow(alone, "tar --extract --file backup.tar -C /var/lib/heliograph", f"; chown -R root {DATA}")
    alone.run("chown -R heliograph /var/lib/heliograph; systemctl start heliograph")
    alone.run("helio inbox gallery --out again; cmp cat.png again/*2-cat.png")
    follow(alone, "helio unregister NAME --yes", put=put)


def pools(alone: Machine) -> None:
    follow_block(alone, "--result-to review")
    alone.run("cmp <(sha256sum <cat.png | cut -c-64) <(cut -c-64 sums/*1-cat.png)")
    alone.run("helio send cat.png --to detect; helio work detect -- sh -c 'echo no cat >&2; exit 65'")
    assert "no cat" in follow_block(alone, "--failed")
    follow(alone, "helio drop detect 17 --yes", put={"17": "2"})
    alone.run("helio erase review --state failed --dry-run")
    assert "drops the oldest" in follow_block(alone, "--ttl")
    follow_block(alone, "--order-by origin")
    alone.run("helio send cat.png --to track; helio work track -- sh -c 'cat >$0' $PWD/tracked.png; cmp cat.png tracked.png")
    alone.run("helio unregister detect review cellar track --yes")


def history(alone: Machine) -> None:
    said = follow_block(alone, "--retain-bytes")
    assert "detect: received" in said and "erased from 2 places" in said, said
    alone.run("cmp cat.png found/*1-cat.png; helio unregister detect")
    follow(alone, "helio cluster set --retain-for off", "--yes")


def routes(alone: Machine) -> None:
    said = follow_block(alone, "route test")
    assert "would go to archive, review" in said and "removed rule 2" in said, said
    alone.run("helio inbox review --out routed; cmp cat.png routed/*1-cat.png")
    alone.run("helio register archive --retain-for 1h; helio send cat.png --label defect=True --to line; helio inbox archive --out all")
    follow(alone, "helio replay", "archive --label defect=true --since yesterday --until $(date -d '2 days' +%F) --to review")
    alone.run("helio inbox review --out routed; cmp cat.png routed/*2-cat.png; helio route add line --to review")
    follow(alone, "helio replay --before-route", "line archive --to review")
    alone.run("helio route remove line --all --yes; helio unregister archive review --yes")


def reviews(alone: Machine) -> None:
    alone.run("helio register approved")
    follow_block(alone, "route add judged")
    alone.run("helio send cat.png --from reviewer --to judged --label verdict=scratch")
    follow_block(alone, "find approved --out")
    alone.run("cmp cat.png set/*cat.png; grep scratch set/*.json; rm -r set")
    follow_block(alone, "find approved --label")
    alone.run("cmp cat.png set/reviewer/cat.png")
    follow(alone, "helio find", "--out copies approved; cmp cat.png copies/*cat.png")
    assert "judged" in follow(alone, "helio audit")
    alone.run("helio route remove judged --all --yes; helio unregister approved rework --yes")


def folders(alone: Machine) -> None:
    alone.run("helio register gallery; for n in 100 101; do mkdir -p card/DCIM/$n; cp cat.png card/DCIM/$n; done")
    follow_block(alone, "-r card")
    alone.run("cmp <(date -r card/DCIM/101/cat.png +%s%N) <(date -r restored/DCIM/101/cat.png +%s%N)")
    alone.run("cp cat.png dog.png")
    assert alone.run(Page(TOP / "docs/guides/sending.md").block("cat.png dog.png")).count("accepted as") == 2
    alone.run("helio unregister gallery archive --yes")


def watching(alone: Machine) -> None:
    alone.run("helio register archive; helio register detect --pool; mkdir -p /srv/camera/day; cp cat.png /srv/camera/day")
    for number, line in enumerate(next(block for block in BLOCKS if "--watch --remove" in block).strip().splitlines()):
        follow(alone, line, f">{number}.log 2>&1 & echo $! >>pids")
    alone.until("cmp cat.png /srv/archive/day/cat.png && test ! -e /srv/camera/day/cat.png")
    alone.run("kill $(cat pids); rm -r pids /srv/camera /srv/archive")
    follow_block(alone, "heliograph-send@camera")
    alone.run("cp cat.png /srv/camera/second.png")
    alone.until("cmp cat.png /srv/archive/second.png && helio list detect --json | grep -E '\"images\": ?0'")
    assert "job time" in follow(alone, "helio workers detect")
    alone.until("grep 'accepted_total.* 1$' /var/lib/heliograph-send/camera/journal/metrics.prom")
    alone.run("systemctl stop heliograph-{send@camera,inbox@archive,work@detect}; helio unregister archive detect")
    assert "helio" not in alone.run("systemctl --failed")


def http_and_seals(alone: Machine) -> None:
    assert '"received_upto":1' in follow_block(alone, "curl -X PUT")
    alone.run("cmp cat.png copy.png")
    public = follow_block(alone, "--seal").split()[-1]
    follow(alone, "helio send", "cat.png --to gallery")
    follow_block(alone, "age -r", put={"age1...": public})
    follow(alone, "helio inbox gallery", "--out opened; cmp cat.png opened/*2-cat.png; cmp cat.png opened/*3-cat.png")
    alone.run("helio send cat.png --to gallery; mv .config/heliograph/gallery.seal-key .")
    follow(alone, "age-keygen", ">>.config/heliograph/gallery.seal-key")
    follow(alone, "helio inbox gallery", "--out opened", code=18)
    follow(alone, "helio inbox gallery --keep-sealed", "--out opened; mv opened/*.age sealed.tar.age; rm cat.png")
    follow(alone, "age -d -i gallery.seal-key sealed.tar.age | tar x", "; cmp cat.png copy.png")


def wording(text: str) -> str:
    """The text without its numbers and ids, which differ in each run."""
    return " ".join(word for word in text.split() if not re.search(r"\d|[a-f]{8}|^\.\.\.$", word))


def compare_with_sample(part: str, printed: str) -> None:
    for line in INSPECTING.block(part).splitlines():
        assert wording(line) in wording(printed), f"the guide shows:\n{line}\nbut the command printed:\n{printed}"


def inspecting(alone: Machine) -> None:
    start = CLUSTER.block("for id in")
    start = start.replace("& done", "--segment-bytes 1M >/dev/null & echo $! >>pids; done")
    image = re.search(r"accepted as (s[\d.]+)", alone.run(start))[1]
    alone.run("helio inbox gallery --out inspected --nodes 127.0.0.1:7401")
    # The samples show a committed acknowledgement, which only a later entry proves.
    alone.run("helio register other --nodes 127.0.0.1:7401")
    alone.until("helio log dump node-1 --client other | grep register")
    compare_with_sample("on n1c0 n2c0, ...", alone.run(INSPECTING.block("grep cat.png")))
    compare_with_sample("signature", follow_block(alone, "log dump node-1"))
    compare_with_sample("bytes each", follow_block(alone, "log stat node-1"))
    compare_with_sample("first election", follow(alone, "helio cluster elections", "--nodes 127.0.0.1:7401"))
    compare_with_sample("chunk 0", follow_block(alone, "helio trace", {"s15.1": image}))
    compare_with_sample("bad:", follow_block(alone, "printf oops"))
    compare_with_sample("rot:", follow(alone, "helio log verify damaged", code=13))
    assert "1 bad" in alone.run("helio log stat damaged")
    assert "cuts the log" in follow(alone, "helio log repair damaged", code=13)
    alone.run("mkdir many; seq 3000 | split -l 1 - many/; helio send many --to gallery --nodes 127.0.0.1:7401")
    alone.until("helio snapshot inspect node-1")
    alone.run("kill $(cat pids); for pid in $(cat pids); do tail --pid $pid -f /dev/null; done; rm pids")
    compare_with_sample("whole;", follow_block(alone, "snapshot inspect"))
    compare_with_sample("clean:", follow_block(alone, "log verify node-1"))
    alone.run("mkdir backup; cp -a node-1 backup/node")
    assert "clean:" in alone.run(INSPECTING.block("--images").replace(" --drive backup/disk2", ""))
    assert not INSPECTING.unused, f"samples that were not compared: {INSPECTING.unused}"


def migration(alone: Machine) -> None:
    """`tests/compat/format1` covers the rest."""
    shutil.copy(TOP / "tests/compat/format1/cluster.tar.gz", alone.home)
    alone.run("mkdir old; tar --extract --file cluster.tar.gz -C old")
    follow(alone, "helio migrate", "old/d1 old/d2 old/d3 --dry-run")
    follow(alone, "helio register NAME --seal", "; helio unregister migrated", {"NAME": "migrated"})


def killed_local_node(alone: Machine) -> None:
    start = CLUSTER.block("for id in")
    alone.run(f"mkdir local; cd local; cp ../cat.png .; export HELIO_KNOWN_CLUSTERS=$PWD/known\n{start}{CLUSTER.block('kill -9 %1')}wait")
    alone.run("cmp cat.png local/images/*1-cat.png")


def wait_until_healthy(machine: Machine) -> None:
    ending = "the cluster survives the loss of any 1 node\nhealthy\n"
    assert CLUSTER.block("n1    up").endswith(ending) and RECOVERY.block("n3 is removed").endswith(ending)
    wait_for("the cluster is healthy", lambda: follow(machine, "helio status", "|| true").endswith(ending))


def start_in_foreground(node: Machine, number: int, more: str = "") -> None:
    command = CLUSTER.block("--data heliograph-data").strip().replace("--id 1 --key node-1", f"--id {number} --key node-{number}")
    node.run(f"{command} {more} >node.log 2>&1 & echo $! >pid")


def end_in_foreground(node: Machine, signal: str) -> None:
    node.run(f"kill -{signal} $(cat pid); tail --pid $(cat pid) -f /dev/null; rm -r pid heliograph-data")


def shortest_cluster(own: Machine, nodes: list[Machine]) -> None:
    follow_block(own, "keys init")
    # These machines have no ssh, so this `scp` only says what to copy.
    for line in own.run('scp() { echo "$@"; }\n' + CLUSTER.block("scp")).splitlines():
        file, target = line.split()
        shutil.copy(own.home / file, next(node for node in nodes if target == f"{node.address}:").home)
    for number, node in enumerate(nodes, 1):
        start_in_foreground(node, number)
    own.until(f"helio status --nodes {nodes[0].address}:7400 --key heliograph-keys/admin.pem")
    follow_block(own, "export HELIO_NODES")
    wait_until_healthy(own)
    own.run(CLUSTER.block("keys client ben"))
    own.run(CLUSTER.block("--key camera-1.pem"))
    (own.home / "worker.py").write_text(CLUSTER.block("import Heliograph") + 'helio.send("cat.png", sender="gpu-1", to="review")\n')
    own.run("python3 worker.py; helio find review --key ben.pem --out seen; cmp cat.png seen/*cat.png")
    own.run(CLUSTER.block("can-stop 3"))


def dead_node(own: Machine, nodes: list[Machine], fourth: Machine) -> None:
    """Node 3 of the shortest cluster dies twice. It is replaced at the same address, and then at another."""
    own.run("helio register spread")
    for has_same_address in (True, False):
        # Node 3 must have something to lose.
        own.until("helio send cat.png --to spread --nodes 10.0.0.3:7400 && helio status | grep -E '^n3 .*% +[1-9]'")
        end_in_foreground(nodes[2], "KILL")
        own.until("helio status | grep 'degraded: n3 is down, with copies of'")
        assert RECOVERY.block("n3 is down").splitlines()[0] in own.run("helio status")
        if has_same_address:
            start_in_foreground(nodes[2], 3, "--rejoin")
        else:
            own.run(RECOVERY.block("keys node 4 --hosts"))
            start_node(fourth, own, 4, CONFIGURATIONS[1])
            own.until("helio status | grep -E '^n4 +up'")
            assert "node n3 is removed" in own.run(RECOVERY.block("remove 3\nhelio keys revoke"))
        wait_until_healthy(own)
    # With node 4, the cluster survives the loss of another node.
    end_in_foreground(nodes[0], "KILL")
    own.until("helio inbox spread --out spread")
    own.run("test $(ls spread | wc -l) -ge 2; for file in spread/*; do cmp cat.png $file; done")

    # The next cluster has the same addresses.
    end_in_foreground(nodes[1], "KILL")
    fourth.run(f"systemctl disable --now heliograph; rm -r {DATA}")
    own.run("rm -r heliograph-keys *.pem .config/heliograph/known-clusters")
    own.profile = ""


def three_nodes(own: Machine, nodes: list[Machine]) -> None:
    follow_block(own, "keys init")
    for number, node in enumerate(nodes, 1):
        start_node(node, own, number, CONFIGURATIONS[0])
    own.until(f"helio status --nodes {nodes[0].address}:7400 --key heliograph-keys/admin.pem")
    follow_block(own, "export HELIO_NODES")
    wait_until_up(own, 3)
    own.run("helio register gallery archive")
    follow_block(own, "keys client camera-1")
    own.run("helio send cat.png --to gallery --key camera-1.pem; helio inbox gallery --out first --key gallery.pem")
    follow_block(own, "keys client scanner")
    own.run("grep '^aws_access_key_id = scanner[.]' scanner.s3")
    assert "camera-1" in follow(own, "helio keys list")
    follow(own, "helio keys revoke camera-1")
    own.until("! helio send cat.png --to gallery --key camera-1.pem")
    own.run(SECURITY.block("keys client auditor"))
    assert "camera-1" in own.run(SECURITY.block("audit --since").strip() + " --key auditor.pem")
    follow(own, "helio keys renew")
    follow(own, "helio keys client prometheus --receive prometheus")
    token = re.search(r"Token: (\w+)", (own.home / "prometheus.pem").read_text())[1]
    assert "heliograph_nodes_down 0" in follow_block(nodes[0], "/metrics", put={"TOKEN": token})
    own.run("helio gateway >gateway.log 2>&1 &")
    own.until(f"curl -H 'Authorization: Bearer {token}' {HTTP}/v1/cluster")
    own.run("helio keys client web")
    own.run(SECURITY.block("keys gateway").strip().replace("10.0.0.9", own.address) + " >https.log 2>&1 &")
    own.until(f"curl --cacert prometheus.pem -H 'Authorization: Bearer {token}' https://{own.address}:7480/v1/cluster")
    follow_block(own, "keys client anna")
    follow(own, "helio console", ">link 2>console.log &")
    own.until("grep sign-in link")
    address, _, code = own.run("cat link").strip().partition("/#/sign-in/")
    answer = own.run(f"curl -sX POST -H 'Authorization: Bearer {code}' {address}/v1/sign-in/link")
    token = re.search(r'"token":"(\w+)"', answer)[1]
    assert '"administer":true' in own.run(f"curl -sH 'Authorization: Bearer {token}' {address}/v1/rights")
    # Within the limits of the node's service.
    own.run("helio send cat.png --to review")
    nodes[0].until(f"curl -H 'Authorization: Bearer {token}' {HTTP}/v1/inboxes/review/1/thumbnail -o small.jpg")
    own.run("helio unregister review --yes")


def benchmarks(own: Machine) -> None:
    """Short runs, whose figures mean nothing."""
    def short(part: str) -> str:
        block = BENCHMARKING.block(part).replace("--backlog 1000", "--backlog 50")
        return re.sub(r"--seconds \d+", "--seconds 1", block).strip()

    for part in ["images --size 256K", "commit --rate", "--p99-below", "--protocol s3"]:
        assert "p99" in own.run(f"{short(part)} --local")
    for part in ["commit --nodes", "HELIO_KEY=bench.pem"]:
        assert "p99" in own.run(short(part))
    start, load = short("--start-at").replace("+60", "+15").splitlines()
    own.run(f"{start}\n{load} &\n{load.replace('first', 'second')}\nwait $!")
    assert "2 load machines" in own.run(short("helio-bench merge"))
    unused = [block for block in BENCHMARKING.unused if "helio-bench" in block]
    assert not unused, f"benchmarks that were not run: {unused}"
    assert "many inboxes" in own.run(f"{short('helio cluster self-test')} --yes --seconds 0.2")
    follow(own, "helio-bench --help")
    follow(own, "helio-bench disk", "--seconds 1")
    follow(own, "helio-bench failover", "--kills 1 --local")


def readable(machine: Machine, user: str, paths: list[str]) -> list[str]:
    """Those of these files and folders that the user may read. All must exist."""
    listed = " ".join(paths)
    machine.run(f"ls -d {listed}")
    as_user = f"setpriv --reuid {user} --regid {user} --init-groups"
    return machine.run(f"for path in {listed}; do if {as_user} test -r $path; then echo $path; fi; done").split()


def user_and_groups(machine: Machine, unit: str) -> tuple[str, set[str]]:
    """Those of the process that runs, whatever the unit says."""
    process = "/proc/" + machine.run(f"systemctl show --value --property MainPID {unit}").strip()
    groups = machine.run(f"getent group $(sed -n 's/^Groups://p' {process}/status) | cut -d: -f1")
    return machine.run(f"stat -c %U {process}/status").strip(), set(groups.split())


def watcher_with_its_own_user(own: Machine, node: Machine) -> None:
    """It begins as the default user, and then moves to its own."""
    own.run("helio keys client cam1 --send-to archive")
    shutil.copy(own.home / "cam1.pem", node.home)
    (node.root / "etc/heliograph/send/cam1.conf").write_text(
        "FOLDER=/srv/cam1\nTO=archive\nOPTIONS=--recursive --remove\n"
        "HELIO_NODES=10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400\nHELIO_KEY=/etc/heliograph/cam1.pem\n"
    )
    node.run("""sed -i.whole 's/ --remove//' /etc/heliograph/send/cam1.conf
        install -g heliograph-client -m 640 cam1.pem /etc/heliograph/; install -D cat.png /srv/cam1/first.png
        systemctl start heliograph-send@cam1""")
    assert user_and_groups(node, "heliograph-send@cam1")[0] == "heliograph-client"
    own.until("helio inbox archive --out cam1 && cmp cat.png cam1/*-first.png")
    node.until("grep 'accepted_total.* 1$' /var/lib/heliograph-send/cam1/journal/metrics.prom")
    node.run("systemctl stop heliograph-send@cam1; mv /etc/heliograph/send/cam1.conf{.whole,}")

    node.run("""adduser --system --group --no-create-home helio-send-cam1
        install -g helio-send-cam1 -m 640 cam1.pem /etc/heliograph/
        install -d -o helio-send-cam1 -g helio-send-cam1 -m 2770 /srv/cam1
        install -D -m 644 -t /etc/systemd/system/heliograph-send@cam1.service.d /usr/share/heliograph/own-user.conf
        systemctl daemon-reload; systemctl enable --now heliograph-send@cam1""")
    assert user_and_groups(node, "heliograph-send@cam1")[0] == "helio-send-cam1"
    node.until("test ! -e /srv/cam1/first.png")
    # Root's file is open before the watcher starts, so only the kernel can tell. It rests for twice the time to settle.
    node.run("""systemctl stop heliograph-send@cam1
        { head -c 1000 cat.png; systemctl start heliograph-send@cam1 >&2; sleep 10; tail -c +1001 cat.png; } >/srv/cam1/slow.png""")
    node.until("test ! -e /srv/cam1/slow.png")
    own.run("helio inbox archive --out cam1; cmp cat.png cam1/*-slow.png")
    assert len(own.run("ls cam1").split()) == 2, "a file was sent twice, or in part"


def python_worker(own: Machine, node: Machine) -> None:
    own.run(SERVICES.block("keys client detect"))
    shutil.copy(own.home / "detect.pem", node.home)
    node.run(SERVICES.block("-m venv"))
    # These machines reach no package index, so the module is copied.
    assert "./net/python" in SERVICES.block("pip install")
    packages = next(node.root.glob("opt/detect/venv/lib/*/site-packages"))
    shutil.copytree(TOP / "net/python/heliograph", packages / "heliograph")
    SERVICES.write(node, "/opt/detect/worker.py", "/etc/heliograph/python/detect.conf")
    node.run(SERVICES.block("enable --now heliograph-python@detect"))
    own.run("helio send cat.png --to detect")
    digest = hashlib.sha256((own.home / "cat.png").read_bytes()).hexdigest()
    own.until(f"helio inbox review --out hashes && grep {digest} hashes/*1-cat.png")
    user, groups = user_and_groups(node, "heliograph-python@detect")
    assert user == "helio-python-detect", user
    assert {"video", "render"} <= groups, groups

    # A slow job is under way when the service stops.
    node.run("""sed -i 's/^def annotate.*/&\\n    import time; print("begun"); time.sleep(3)/' /opt/detect/worker.py
        systemctl restart heliograph-python@detect""")
    own.run("helio send cat.png --to detect")
    node.until("journalctl --unit heliograph-python@detect | grep begun")
    node.run("systemctl stop heliograph-python@detect")
    assert "helio" not in node.run("systemctl --failed")
    own.run(f"helio inbox review --out hashes; grep {digest} hashes/*2-cat.png")
    worker_with_a_disk(node)
    own.run("helio unregister detect review --yes")


def worker_with_a_disk(node: Machine) -> None:
    """The service mounts it. tests/release/systemd has real disks, which are late or unplugged."""
    SERVICES.write(node, "/etc/systemd/system/heliograph-python@detect.service.d/disks.conf")
    node.run("""echo 'tmpfs /mnt/photos tmpfs nofail 0 0' >>/etc/fstab; systemctl daemon-reload
        systemctl start heliograph-python@detect; mountpoint /mnt/photos; systemctl stop heliograph-python@detect""")


def archiver(own: Machine, node: Machine) -> None:
    own.run(SERVICES.block("keys client records"))
    shutil.copy(own.home / "records.pem", node.home)
    node.run(SERVICES.block("archive/example.conf"))
    node.run(f"sed -i 's/^#HELIO_KEY/HELIO_KEY/; s/127.0.0.1/{node.address}/' /etc/heliograph/archive/records.conf")
    node.run(SERVICES.block("enable --now heliograph-archive@records"))
    assert user_and_groups(node, "heliograph-archive@records")[0] == "heliograph-archive"
    # The service must be able to go on after root has searched and erased in its folder.
    for serial in (1, 2):
        own.run(f"helio send cat.png --label serial={serial} --to records")
        node.until(f"grep 'images_total.* {serial}$' /var/lib/heliograph-archive/records/metrics.prom")
        node.run(f"helio find --archive /srv/records --label serial={serial} --out found; cmp cat.png found/*{serial}-cat.png")
        follow(node, "helio erase", "--archive /srv/records --archive-only --label serial=1 --yes")
    assert "1 image intact" in node.run("helio archive --verify /srv/records")
    follow(own, "helio archive --list")
    assert json.loads(follow(node, "helio find --latest --json", "--archive /srv/records"))["labels"] == {"serial": "2"}
    refill = filled("helio archive records --to /srv/records --refill", f"--nodes {node.address}:7400 --key /etc/heliograph/records.pem")
    assert "already there: 1; erased: 1" in node.run(f"runuser -u heliograph-archive -- {refill}")
    follow(own, "helio audit --action erase")
    follow(own, "helio retry records --all")
    node.run("systemctl disable --now heliograph-archive@records")
    assert "helio" not in node.run("systemctl --failed")
    own.run("helio unregister records --yes")


def store_with_https(machine: Machine) -> None:
    shutil.copy(TOP / "tests/package/https_store.py", machine.home)
    search = "python3 https_store.py helio find --archive s3://plant/images"
    assert "UnknownIssuer" in machine.run(search, code=4)
    machine.run("cp store.crt /usr/local/share/ca-certificates; update-ca-certificates")
    assert "NoSuchBucket" in machine.run(search, code=3)


def secrets_of_services(node: Machine) -> None:
    """Each user reads its own key and files, and nobody else's."""
    owned = {
        "heliograph": ["/etc/heliograph/node-1.pem", DATA],
        "helio-send-cam1": ["/etc/heliograph/cam1.pem", "/var/lib/heliograph-send/cam1/journal", "/srv/cam1"],
        "helio-python-detect": ["/etc/heliograph/detect.pem", "/var/lib/heliograph-python/detect"],
        "heliograph-archive": ["/etc/heliograph/records.pem", "/srv/records"],
        "heliograph-client": [],
    }
    for user, paths in owned.items():
        found = readable(node, user, sum(owned.values(), ["/etc/heliograph/archive/example.conf", "/etc/heliograph/archive/records.conf"]))
        assert found == paths, f"{user} reads {found}"
    node.run("systemctl disable --now heliograph-send@cam1 heliograph-python@detect")
    assert not SERVICES.unused, f"blocks about services that were not used: {SERVICES.unused}"


def upgrade(own: Machine, nodes: list[Machine], package: str, work: str) -> None:
    """Every send succeeds while one node after the other is upgraded. The next version is this one under another number."""
    host(f"""cd {work}; dpkg-deb -R {package} next; sed -i 's/^Version: .*/&+next/' next/DEBIAN/control
        dpkg-deb -Znone -b next heliograph_NEW.deb >/dev/null""")
    sending = own.start("""for ((n = 1; n <= 5000; n++)); do
        echo $n >number; helio send number --to archive >/dev/null; [ ! -e enough ] || break; done""")
    process = "systemctl show --property MainPID heliograph"
    try:
        for node in nodes:
            before = node.run(process)
            shutil.copy(f"{work}/heliograph_NEW.deb", node.home)
            follow(node, "apt install ./heliograph_NEW.deb", "; systemctl is-active heliograph")
            assert node.run(process) != before, "the node was not restarted"
        follow(own, "helio cluster upgraded")
    finally:
        # A machine cannot shut down while this command runs.
        own.run("touch enough")
        errors = sending.communicate()[1]
    assert sending.returncode == 0, errors
    own.run("helio inbox archive --out numbers; cat numbers/* | cmp - <(seq $(cat number))")
    print(f"{own.run('cat number').strip()} images were sent meanwhile, and arrived once and in order")


def fourth_node(own: Machine, fourth: Machine) -> None:
    own.run(CLUSTER.block("keys node 4"))
    start_node(fourth, own, 4, CONFIGURATIONS[1])
    wait_until_up(own, 4)
    follow(own, "helio cluster set", "--voters 3")
    follow(own, "helio cluster set", "--gone-seconds 900")
    for step in ["list", "set --node 4 --weight 2", "plan 4", "drain 4", "set --node 4 --weight 1", "remove 4"]:
        follow(own, f"helio cluster {step}")
    fourth.until("systemctl show --property ActiveState heliograph | grep =inactive")


def other_cluster(own: Machine, east: Machine) -> None:
    """`east` is a single node that runs without the service."""
    host(f"ip -n {east.name} address add 10.1.0.1/8 dev eth0")
    (east.home / "node.toml").write_text(
        'node = 1\ndata = "east"\nkey = "heliograph-keys/node-1.pem"\nclient = "10.1.0.1:7400"\npeer = "10.1.0.1:7500"\n'
    )
    east.run("helio keys init --nodes 1")
    follow(east, "helio node --config node.toml", ">node.log 2>&1 & echo $! >pid")
    east.profile = "export HELIO_NODES=10.1.0.1:7400 HELIO_KEY=heliograph-keys/admin.pem\n"
    east.until("helio register gallery")
    follow(east, "helio keys client west --link")
    shutil.copy(east.home / "west.pem", own.home)
    follow_block(own, "link add")
    east.until("helio inbox gallery --out pictures && cmp cat.png pictures/*1-cat.png")
    assert "nothing changes" in follow_block(own, "definitions export")
    put = {"HOST:PORT": "10.1.0.1:7400"}
    for step in ["list", "add east HOST:PORT --access west.pem", "reset east HOST:PORT --access west.pem"]:
        follow(own, f"helio link {step}", put=put)
    own.run("helio send cat.png --to gallery@east")
    east.until("helio inbox gallery --out pictures && cmp cat.png pictures/*2-cat.png")
    follow(east, "helio link forget CLUSTER", "; kill $(cat pid)", {"CLUSTER": status(own)["cluster"]})
    east.until("! helio status")
    own.run("helio send cat.png --to gallery@east")
    outbox, place = re.search(r"(@east/\d+).*?\d+-(\d+)", own.run("helio link list")).groups()
    follow(own, "helio link drop @east/3 PLACE --yes", put={"@east/3": outbox, "PLACE": place})
    follow(own, "helio link remove east")


def failures(own: Machine, nodes: list[Machine]) -> None:
    """An image outlives a killed node, the disk of the second one, and the whole third machine."""
    own.run("helio register last")
    before = time.time()
    image = json.loads(own.run("helio send cat.png --to last --json"))["image"]
    assert json.loads(own.run("helio peek last --json"))["accepted_ms"] / 1000 > before - 2, "it looks older than it is"
    nodes[0].run("systemctl kill --signal KILL heliograph")
    nodes[0].until("systemctl show --property NRestarts heliograph | grep =1 && systemctl is-active heliograph")
    wait_until_up(own, 3)
    follow(own, "helio cluster give-up ID", "--yes", {"ID": "2"})
    own.until(filled("helio cluster can-stop ID", put={"ID": "2"}))
    nodes[1].run("systemctl stop heliograph")
    follow(nodes[1], "helio log verify", DATA)
    follow(nodes[1], "helio trace", f"{image} --data {DATA}; rm -r {DATA}")
    follow_block(nodes[1], "HELIO_FLAGS=--rejoin")
    follow(nodes[1], "systemctl enable --now heliograph")
    wait_until_up(own, 3)
    wait_for("all images have their copies", lambda: status(own)["few_copies"] == 0)
    assert "were kept" in nodes[2].run(f"dpkg --purge heliograph; test -e {DATA}/identity -a ! -e /usr/bin/helio")
    own.until("helio cluster gone 3")
    own.run("helio cluster set --copies 2; helio cluster remove 3")
    follow(own, "helio keys revoke --file node-3.pem", put={"node-3": "heliograph-keys/node-3"})
    own.run("helio inbox last --out last; cmp cat.png last/*1-cat.png")


def main(base: str, package: str, work: str) -> None:
    make_network()
    with ExitStack() as running:
        machines = []
        for number in range(1, 6):
            machines.append(Machine(base, work, f"machine-{number}", f"10.0.0.{number}"))
            running.callback(machines[-1].close)
            install(machines[-1], package)
        print("ok: installed, and nothing was started")
        *nodes, fourth, own = machines

        def chapter(step, *arguments) -> None:
            try:
                step(*arguments)
            except Exception:
                for machine in machines:
                    print(machine.run("journalctl --identifier helio --lines 8"))
                raise
            print(f"ok: {step.__name__.replace('_', ' ')}", flush=True)

        chapter(single_node, own)
        chapter(folders, own)
        chapter(pools, own)
        chapter(history, own)
        chapter(routes, own)
        chapter(reviews, own)
        chapter(watching, own)
        chapter(migration, own)
        chapter(http_and_seals, own)
        own.run("systemctl stop heliograph; sed -i /^gallery/d .config/heliograph/known-receivers")
        chapter(inspecting, own)
        chapter(killed_local_node, own)
        chapter(shortest_cluster, own, nodes)
        chapter(dead_node, own, nodes, fourth)
        chapter(three_nodes, own, nodes)
        chapter(benchmarks, own)
        chapter(watcher_with_its_own_user, own, nodes[0])
        chapter(python_worker, own, nodes[0])
        chapter(archiver, own, nodes[0])
        chapter(store_with_https, own)
        chapter(secrets_of_services, nodes[0])
        chapter(upgrade, own, nodes, package, work)
        chapter(fourth_node, own, fourth)
        chapter(other_cluster, own, fourth)
        chapter(failures, own, nodes)
    # The guide also names groups of commands, such as `helio log`.
    left = [command for command in COMMANDS - ELSEWHERE if not any(f"{ran} ".startswith(f"{command} ") for ran in done)]
    assert not left, f"commands of the guide that were not run: {left}"
    print(f"ok: {len(done)} commands of the guide")


main(*sys.argv[1:])
