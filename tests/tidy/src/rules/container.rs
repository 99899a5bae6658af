//! The files for containers and services, as far as they can be judged without Docker and systemd.

use crate::source::root;

/// The lines of a file in `tools/container`, without indentation and comments.
fn lines(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root().join("tools/container").join(name)).expect("the file exists");
    text.lines().map(str::trim).filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

#[test]
fn image_needs_no_registry() {
    assert_eq!(
        Vec::from_iter(lines("Containerfile").into_iter().filter(|line| line.starts_with("FROM "))),
        ["FROM scratch"]
    );
    assert!(lines("compose.yaml").iter().any(|line| line == "pull_policy: never"));
}

/// Before Linux 5.16 a container inherits 64 KiB.
#[test]
fn compose_sets_the_limit_of_locked_memory() {
    assert!(lines("compose.yaml").iter().any(|line| line == "memlock: 8388608"));
}

/// Without no-new-privileges, the runtime loads the profile before it changes to the image's user.
#[test]
fn seccomp_profile_lets_the_runtime_drop_its_privileges() {
    let lines = lines("seccomp.json");
    for call in ["capset", "setgid", "setgroups", "setuid"] {
        assert!(lines.contains(&format!("\"{call}\",")), "{call}");
    }
}

#[test]
fn user_of_the_image_is_numeric_and_owns_the_volume() {
    let lines = lines("Containerfile");
    let user = lines.iter().rev().find_map(|line| line.strip_prefix("USER ")).expect("a user is set");
    let (uid, gid) = user.split_once(':').expect("a user and a group");
    assert!([uid, gid].iter().all(|id| id.parse::<u32>().is_ok_and(|id| id > 0)), "{user}");
    assert!(lines.contains(&format!("COPY --chown={user} home/ /var/lib/")), "{user} does not own the volume");
}

/// Otherwise the kubelet waits as long as for a node that the cluster cannot spare.
#[test]
fn chart_lets_a_frozen_pod_go() {
    let lines = lines("../chart/templates/nodes.yaml");
    let mut probe =
        lines.iter().skip_while(|line| *line != "livenessProbe:").skip(1).take_while(|line| !line.ends_with(':'));
    let grace = probe.find_map(|line| line.strip_prefix("terminationGracePeriodSeconds: ")?.parse::<u32>().ok());
    assert!(grace.is_some_and(|seconds| seconds <= 60), "{grace:?}");
    assert!(lines.iter().any(|line| line == "unhealthyPodEvictionPolicy: AlwaysAllow"));
}

fn setting(service: &str, key: &str) -> Option<String> {
    let lines = lines(&format!("../package/heliograph-{service}@.service"));
    lines.iter().rev().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
}

#[test]
fn services_of_clients_restart_after_every_error() {
    for service in ["inbox", "python", "send", "work"] {
        assert_eq!(setting(service, "Restart").as_deref(), Some("always"), "{service}");
        assert_eq!(setting(service, "StartLimitIntervalSec").as_deref(), Some("0"), "{service}");
        assert_eq!(setting(service, "RestartPreventExitStatus"), None, "{service}");
    }
}

#[test]
fn services_of_workers_outlive_their_jobs_and_may_use_gpus() {
    let forbidden =
        ["ProtectClock", "PrivateDevices", "DevicePolicy", "DeviceAllow", "PrivateUsers", "MemoryDenyWriteExecute"];
    for service in ["python", "work"] {
        assert_eq!(setting(service, "OOMPolicy").as_deref(), Some("continue"), "{service}");
        assert_eq!(setting(service, "KillMode").as_deref(), Some("mixed"), "{service}");
        assert_eq!(setting(service, "SupplementaryGroups").as_deref(), Some("video render"), "{service}");
        for key in forbidden {
            assert_eq!(setting(service, key), None, "{service}: {key} gets in the way of GPUs");
        }
    }
}

/// Installations depend on both: their folders belong to this user, and a watcher without its journal sends everything again.
#[test]
fn services_of_clients_keep_their_default_user_and_state() {
    for service in ["inbox", "python", "send", "work"] {
        assert_eq!(setting(service, "User").as_deref(), Some("heliograph-client"), "{service}");
        assert_eq!(setting(service, "StateDirectory"), Some(format!("heliograph-{service}/%i")));
    }
}
