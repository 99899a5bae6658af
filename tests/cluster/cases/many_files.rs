//! `helio send` with many small files, of which over a hundred are in flight.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdout, Stdio};

use cluster::wait::soon;
use rustix::process::{Pid, Signal, kill_process};

use crate::setup::{HELIO, run};
use crate::watching::Fixture;

fn with_files(count: u64) -> Fixture {
    let fixture = Fixture::new(&[]);
    (1..=count).for_each(|number| fixture.write(&format!("{number:04}.bin"), "one", number));
    fixture
}

fn waiting(fixture: &Fixture) -> usize {
    fixture.helio("inbox archive --out out --json").ok().stdout.lines().count()
}

/// Its output fills the pipe, so it cannot end before that is read. Returns once it has printed something.
fn start_sending(fixture: &Fixture) -> (Child, BufReader<ChildStdout>) {
    let mut command = fixture.command("send in --to archive --json");
    let mut sender = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(sender.stdout.take().unwrap());
    assert!(!output.fill_buf().unwrap().is_empty());
    (sender, output)
}

#[test]
fn low_limit_of_open_files_fails_no_file() {
    let fixture = with_files(300);
    let mut limited = fixture.0.client_command("sh");
    limited.args(["-c", r#"ulimit -n 64 && exec "$0" send in --to archive"#, HELIO]).current_dir(fixture.0.folder());
    run(limited).ok();
    assert_eq!(waiting(&fixture), 300);
}

#[test]
fn interrupted_command_lists_all_accepted_images_or_says_that_it_cannot() {
    let fixture = with_files(1000);
    let (sender, output) = start_sending(&fixture);
    kill_process(Pid::from_child(&sender), Signal::TERM).unwrap();
    let listed = output.lines().count();
    let ended = sender.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.signal(), Some(Signal::TERM.as_raw()));
    // On a busy machine, the images in flight may take too long.
    if !said.contains("may have been accepted") {
        assert!(said.contains(&format!("{:04}.bin: interrupted; this image and all after it", listed + 1)), "{said}");
        assert_eq!(waiting(&fixture), listed);
    }

    let (mut sender, output) = start_sending(&fixture);
    // Nobody reads the pipe, so the command cannot print the outcomes.
    assert!(soon(|| rustix::io::ioctl_fionread(output.get_ref()).unwrap() > 60_000));
    kill_process(Pid::from_child(&sender), Signal::TERM).unwrap();
    assert!(soon(|| sender.try_wait().unwrap().is_some()));
    assert!(String::from_utf8(sender.wait_with_output().unwrap().stderr).unwrap().contains("may have been accepted"));
}
