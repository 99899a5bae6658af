//! The files for containers and services, as far as they can be judged without Docker and systemd.

use tidy::source::root;

/// The lines of a file in `tools/container`, without indentation and comments.
fn lines(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root().join("tools/container").join(name)).expect("the file exists");
    text.lines().map(str::trim).filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Several builds of one tag at the same time fail each other.
#[test]
fn one_service_builds_the_image_and_none_pulls_it() {
    let lines = lines("compose.yaml");
    let services = lines.iter().position(|line| line == "services:").expect("there are services");
    let builds: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].starts_with("build:")).collect();
    assert!(matches!(builds[..], [at] if at > services), "`build` belongs to one service, not to what all share");
    assert!(lines[..services].iter().any(|line| line == "pull_policy: never"));
}

#[test]
fn user_of_the_image_is_numeric_and_owns_the_volume() {
    let lines = lines("Containerfile");
    let user = lines.iter().rev().find_map(|line| line.strip_prefix("USER ")).expect("a user is set");
    let (uid, gid) = user.split_once(':').expect("a user and a group");
    assert!([uid, gid].iter().all(|id| id.parse::<u32>().is_ok_and(|id| id > 0)), "{user}");
    let made = format!("--uid {uid} --gid {gid} --create-home --home-dir /var/lib/heliograph");
    assert!(lines.iter().any(|line| line.contains(&made)), "no user is made with `{made}`");
}

fn setting(service: &str, key: &str) -> Option<String> {
    let lines = lines(&format!("../package/heliograph-{service}@.service"));
    lines.iter().rev().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
}

#[test]
fn services_of_clients_restart_after_every_error() {
    for service in ["inbox", "send", "work"] {
        assert_eq!(setting(service, "Restart").as_deref(), Some("always"), "{service}");
        assert_eq!(setting(service, "StartLimitIntervalSec").as_deref(), Some("0"), "{service}");
        assert_eq!(setting(service, "RestartPreventExitStatus"), None, "{service}");
    }
}

#[test]
fn service_of_a_worker_outlives_its_jobs_and_may_use_gpus() {
    assert_eq!(setting("work", "OOMPolicy").as_deref(), Some("continue"));
    assert_eq!(setting("work", "SupplementaryGroups").as_deref(), Some("video render"));
    for key in
        ["ProtectClock", "PrivateDevices", "DevicePolicy", "DeviceAllow", "PrivateUsers", "MemoryDenyWriteExecute"]
    {
        assert_eq!(setting("work", key), None, "{key} gets in the way of GPUs");
    }
}
