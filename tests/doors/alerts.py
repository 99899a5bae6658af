"""Runs `promtool test rules` on docs/alerts.yml. In each situation exactly the named alerts fire, and none before or after it.

The series are made up, to reach each branch of a rule. The folder `scrapes` tests with real ones.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

RULES = Path(__file__).resolve().parents[2] / "docs/alerts.yml"
GIB = 1 << 30
DAY = 86400
#: The series of a node that is well, without their prefix. None is a series that is missing.
WELL = {
    "up": 1,
    "has_leader": 1,
    "health state=healthy": 1,
    "health state=stopped": 0,
    "troubles kind=cut": None,
    "troubles kind=files_deleted": None,
    "nodes_down": 0,
    "room_bytes": 20 * GIB,
    "stored_bytes core=0": 50 * GIB,
    "stored_bytes core=1": 50 * GIB,
    "memory_image_bytes": 2 * GIB,
    "memory_image_limit_bytes": 3 * GIB,
    "memory_key_bytes": 0,
    "memory_key_limit_bytes": GIB,
    "drives_failed": 0,
    "log_unreadable": 0,
    "images_stranded": 0,
    "images_unreadable": 0,
    "images_damaged": 0,
    "images_with_few_copies": 0,
    "images_with_copy_down": 0,
    "repairs core=0": 0,
    "stalled stage=upload": 0,
    "recent_refusals reason=no_space": 0,
    "key_expires_seconds": 31 * DAY,
    "inbox_images inbox=a": 5,
    "inbox_bytes inbox=a": 500,
    "inbox_oldest_seconds inbox=a": 60,
    "inbox_failed inbox=a": 0,
    "inbox_stopped_keys inbox=a": 0,
    "inbox_rejected inbox=a": 0,
    "inbox_receivers inbox=a": 1,
    "inbox_expired_total inbox=a": 0,
    "inbox_dropped_total inbox=a": 0,
    "route_sender_last_seconds route=a sender=b": DAY,
}
#: When the watcher last wrote its file, and when the node exporter's other files were written.
WRITTEN = "node_textfile_mtime_seconds file=/var/lib/prometheus/node-exporter/heliograph-a.prom"
OTHERS_WRITTEN = "node_textfile_mtime_seconds file=/var/lib/prometheus/node-exporter/apt.prom"
#: The same for the machine of a watcher.
WATCHER = {
    WRITTEN: DAY,
    OTHERS_WRITTEN: -DAY,
    "watch_held_up folder=a": 0,
    "watch_oldest_timestamp_seconds folder=a": 0,
    "watch_backlog_files folder=a": 3,
    "watch_passed_over_files folder=a": 0,
    "watch_folder_missing folder=a": 0,
    "watch_move_to_missing folder=a": 0,
}
ARCHIVER_WRITTEN = "node_textfile_mtime_seconds file=/var/lib/prometheus/node-exporter/helio-archive-a.prom"
ARCHIVER = {ARCHIVER_WRITTEN: DAY, "archive_held_up pool=a": 0, "archive_upkeep_failing pool=a": 0, "archive_damaged_files pool=a": 0}
FTP_WRITTEN = "node_textfile_mtime_seconds file=/var/lib/prometheus/node-exporter/helio-ftp-a.prom"
FTP = {
    FTP_WRITTEN: DAY,
    "ftp_connections server=a": 0,
    "ftp_held_up camera=a": 0,
    "ftp_spool_oldest_timestamp_seconds camera=a": 0,
    "ftp_spool_bytes camera=a": 10,
    "ftp_spool_limit_bytes camera=a": 100,
    "ftp_spool_refused_files camera=a": 0,
    "ftp_refusals_total camera=a reason=broken": 0,
}
DEAD = {**dict.fromkeys(WELL), "up": 0}
LEADERLESS = {"has_leader": 0, "health state=stopped": 1}
#: The alerts, and what differs on each node from minute 10 to minute 50.
SITUATIONS = [
    ("NoNodeAnswers NodeSilent", [DEAD]),
    ("NoNodeAnswers NodeSilent", [DEAD] * 3),
    ("NoNodeAnswers", [dict.fromkeys(WELL)]),
    ("NodeDown NodeSilent", [DEAD, {"nodes_down": 1}]),
    ("NoLeader Stopped", [LEADERLESS] * 2),
    ("", [LEADERLESS, {}]),
    ("LittleRoom", [{"room_bytes": 10 * GIB}, {}]),
    ("LittleRoom", [{"room_bytes": 0, "stored_bytes core=0": 0, "stored_bytes core=1": 0}, {}]),
    ("LittleMemory", [{"memory_image_bytes": 3 * GIB}, {}]),
    ("LittleMemory", [{"memory_key_bytes": GIB}, {}]),
    ("DriveFailed", [{"drives_failed": 1}, {}]),
    ("DriveFailed", [{"log_unreadable": 1}, {}]),
    ("ImagesStranded", [{"images_stranded": 1}, {}]),
    ("ImagesDamaged", [{"images_damaged": 1}, {}]),
    ("CopiesMissing", [{"images_with_few_copies": 1}, {}]),
    ("CopiesMissing", [{"images_with_copy_down": 1}, {}]),
    ("CopiesMissing", [{"images_unreadable": 1}, {}]),
    ("CopiesMissing", [{"repairs core=0": 1}, {}]),
    ("Stalled", [{"stalled stage=upload": 1}, {}]),
    ("SendersRefused", [{"recent_refusals reason=no_space": 1}, {}]),
    ("KeyExpires", [{"key_expires_seconds": 29 * DAY}, {}]),
    ("", [{"key_expires_seconds": None}]),
    ("NotHealthy", [{"troubles kind=cut": 1}, {}]),
    ("CannotRestart NotHealthy", [{"troubles kind=files_deleted": 1}, {}]),
    ("InboxStuck", [{"inbox_oldest_seconds inbox=a": 4000}]),
    ("", [{"inbox_oldest_seconds inbox=a": 4000, "inbox_rejected inbox=a": 1, "inbox_bytes inbox=a": "500-1"}]),
    ("NobodyReceives", [{"inbox_receivers inbox=a": 0}] * 2),
    ("", [{"inbox_receivers inbox=a": 0}, {}]),
    ("ImagesFailed", [{"inbox_failed inbox=a": 1}]),
    ("KeysStopped", [{"inbox_stopped_keys inbox=a": 1}]),
    ("ImagesFailed", [{"inbox_failed inbox=a": 1, "inbox_rejected inbox=a": None}]),
    ("", [{"inbox_failed inbox=a": 1, "inbox_rejected inbox=a": 1}]),
    ("ImagesDeleted", [{"inbox_expired_total inbox=a": "0+1"}]),
    ("ImagesDeleted", [{"inbox_dropped_total inbox=a": "0+1"}]),
    ("SenderSilent", [{"route_sender_last_seconds route=a sender=b": -3600}]),
    ("", [{"route_sender_last_seconds route=a sender=b": -8 * DAY}]),
]
#: The alerts, and what differs on each watcher's machine meanwhile.
WATCHER_SITUATIONS = [
    ("WatcherDown", [{WRITTEN: 600}, {}]),
    ("", [{WRITTEN: "570+60"}]),
    ("WatcherSilent", [dict.fromkeys(WATCHER), {}]),
    ("WatcherHeldUp", [{"watch_held_up folder=a": 1}, {}]),
    ("WatcherBehind", [{"watch_oldest_timestamp_seconds folder=a": 600}, {}]),
    ("", [{"watch_oldest_timestamp_seconds folder=a": "590+60"}]),
    ("WatcherBacklogGrows", [{"watch_backlog_files folder=a": "3+1"}, {}]),
    ("", [{"watch_backlog_files folder=a": "5000-100"}]),
    ("WatcherFilesFail", [{"watch_passed_over_files folder=a": 1}, {}]),
    ("WatcherFolderMissing", [{"watch_folder_missing folder=a": 1}, {}]),
    ("WatcherFolderMissing", [{"watch_move_to_missing folder=a": 1}, {}]),
]
ARCHIVER_SITUATIONS = [
    ("ArchiverDown", [{ARCHIVER_WRITTEN: 600}, {}]),
    ("ArchiverSilent", [dict.fromkeys(ARCHIVER), {}]),
    ("ArchiverHeldUp", [{"archive_held_up pool=a": 1, "archive_upkeep_failing pool=a": 1}, {}]),
    ("ArchiveNeedsRepair", [{"archive_upkeep_failing pool=a": 1}, {}]),
    ("ArchiveNeedsRepair", [{"archive_damaged_files pool=a": 1}, {}]),
]
FTP_SITUATIONS = [
    ("FtpDown", [{FTP_WRITTEN: 600}, {}]),
    ("FtpSilent", [dict.fromkeys(FTP), {}]),
    ("FtpHeldUp", [{"ftp_held_up camera=a": 1}, {}]),
    ("FtpSpoolBehind", [{"ftp_spool_oldest_timestamp_seconds camera=a": 600}, {}]),
    ("FtpSpoolFills", [{"ftp_spool_bytes camera=a": 90}, {}]),
    ("FtpImagesRefused", [{"ftp_spool_refused_files camera=a": 1}, {}]),
    ("FtpUploadsFail", [{"ftp_refusals_total camera=a reason=broken": "0+1"}, {}]),
]
CLIENT_SITUATIONS = WATCHER_SITUATIONS + ARCHIVER_SITUATIONS + FTP_SITUATIONS


def lasting(value, minutes):
    return f"stale _x{minutes - 1}" if value is None else f"{value}x{minutes - 1}"


def series(job, well, number, key, changes):
    name, *labels = key.split()
    prefix = "" if name == "up" or name.startswith("node_") else "heliograph_"
    pairs = [label.replace("=", '="') + '"' for label in [f"job={job}", f"instance={job}-{number}", *labels]]
    values = [lasting(well[key], 10), lasting(changes.get(key, well[key]), 40), lasting(well[key], 50)]
    return {"series": f"{prefix}{name}{{{','.join(pairs)}}}", "values": " ".join(values)}


def firing(minute, alerts):
    samples = [{"labels": f'{{alertname="Heliograph{alert}"}}', "value": 1} for alert in alerts.split()]
    return {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minute}m", "exp_samples": samples}


def all_series(job, well, machines):
    return [series(job, well, number, key, changes) for number, changes in enumerate(machines) for key in well]


def test(alerts, nodes, clients):
    return {
        "name": f"{alerts}: {nodes} {clients}",
        "interval": "1m",
        "input_series": all_series("heliograph", WELL, nodes) + all_series("node", WATCHER | ARCHIVER | FTP, clients),
        "promql_expr_test": [firing(9, ""), firing(45, alerts), firing(95, "")],
    }


tested = {alert for alerts, _ in SITUATIONS + CLIENT_SITUATIONS for alert in alerts.split()}
tested.add("SendersRefusedForHours")  # It takes longer than a situation lasts.
assert tested == set(re.findall(r"alert: Heliograph(\w+)", RULES.read_text())), "each alert needs a situation"
tests = [test(alerts, nodes, []) for alerts, nodes in SITUATIONS]
tests += [test(alerts, [{}], clients) for alerts, clients in CLIENT_SITUATIONS]
with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
    json.dump({"rule_files": [str(RULES)], "tests": tests}, file)
    file.flush()
    sys.exit(subprocess.call(["promtool", "test", "rules", file.name]))
