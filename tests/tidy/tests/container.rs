//! The files for containers, as far as they can be judged without Docker.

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
