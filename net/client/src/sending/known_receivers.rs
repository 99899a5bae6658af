//! Trust on first use for receivers' public keys, like ssh's `known_hosts`. The cluster could lie about a key, so this
//! machine remembers the first one, and refuses another until the user confirms it.
//!
//! Each line of the file is a name and a key, or a comment after `#`. The last line of a name counts. Lines are only
//! appended, so programs that run at the same time lose none. The cluster's id is no part of a line: a cluster that
//! lies about a key would lie about its id, too.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use proto::name::check_receiver;

use crate::connecting::options::SealOptions;
use crate::error::{ClientError, SendError};
use crate::files::text_file;

/// How long a program waits while another one appends.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_PAUSE: Duration = Duration::from_millis(5);

/// Whether these receivers have the keys that the user expects. New ones are remembered.
pub(super) fn check(options: &SealOptions, receivers: &[String], seals: &[String]) -> Result<(), SendError> {
    let SealOptions { known, pinned, .. } = options;
    for (name, found) in receivers.iter().zip(seals) {
        if !pinned.is_empty() && !pinned.contains(found) {
            return Err(SendError::KeyNotPinned { name: name.clone(), found: found.clone() });
        }
    }
    let Some(path) = known else { return Ok(()) };
    if lines_to_add(path, pinned, receivers, seals)?.is_empty() {
        return Ok(());
    }
    let failed = |error| ClientError::File { path: path.clone(), error };
    // Another program may have been told another key meanwhile. A later line would replace it without the user's
    // consent.
    let _lock = lock(path).map_err(failed)?;
    Ok(text_file::append(path, &lines_to_add(path, pinned, receivers, seals)?).map_err(failed)?)
}

/// Makes the file if it is missing, and keeps others from appending. A filesystem without locks is used all the same.
fn lock(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let file = File::options().create(true).append(true).open(path)?;
    let started = Instant::now();
    while let Err(TryLockError::WouldBlock) = file.try_lock() {
        if started.elapsed() > LOCK_TIMEOUT {
            return Err(io::Error::new(ErrorKind::TimedOut, "another program keeps it locked: end that one"));
        }
        thread::sleep(LOCK_PAUSE);
    }
    Ok(file)
}

/// Fails if the file has another key for a receiver.
fn lines_to_add(path: &Path, pinned: &[String], receivers: &[String], seals: &[String]) -> Result<String, SendError> {
    let failed = |error| ClientError::File { path: path.to_owned(), error };
    let text = match text_file::read(path) {
        // A dangling symbolic link does not prove that no key is known.
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => String::new(),
        read => read.map_err(failed)?,
    };
    let known = parse(&text).map_err(failed)?;
    let mut lines = Vec::new();
    for (name, found) in receivers.iter().zip(seals) {
        let known = known.get(name.as_str()).copied().unwrap_or_default();
        if known == found {
            continue;
        }
        // It also refuses if the receiver no longer has a public key, so a lying cluster cannot get images unencrypted.
        if !known.is_empty() && !pinned.contains(found) {
            let name = name.clone();
            let known = known.to_owned();
            let found = found.clone();
            return Err(SendError::KeyChanged { name, known, found, file: path.to_owned() });
        }
        lines.push(format!("{name} {found}\n"));
    }
    // An editor may have left the last line without a line feed.
    let line_end = if lines.is_empty() || text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    Ok(format!("{line_end}{}", lines.concat()))
}

fn parse(text: &str) -> io::Result<BTreeMap<&str, &str>> {
    let mut known = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines()) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            // A name with a quote or an invisible character would match no receiver, and leave the one that was meant
            // without a key.
            [name, seal] if check_receiver(name).is_ok() => _ = known.insert(name, seal),
            _ => {
                let text = format!("line {number} is not NAME KEY: correct or remove it");
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
        }
    }
    Ok(known)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::connecting::options::SealOptions;

    /// A receiver's first key is pinned only if the list, read under its lock, has none.
    #[test]
    fn of_different_keys_that_are_first_seen_at_once_only_one_is_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let options = SealOptions { known: Some(folder.path().join("known-receivers")), ..SealOptions::default() };
        let lock = super::lock(options.known.as_ref().unwrap()).unwrap();
        let check = |seal: &str| super::check(&options, &["gallery".to_owned()], &[seal.to_owned()]).is_ok();
        let accepted = std::thread::scope(|scope| {
            let checks = ["age1a", "age1b", "age1c"].map(|seal| scope.spawn(move || check(seal)));
            // Lets them all read the empty file.
            std::thread::sleep(super::LOCK_PAUSE * 10);
            drop(lock);
            checks.map(|check| usize::from(check.join().unwrap()))
        });
        assert_eq!(accepted.iter().sum::<usize>(), 1);
    }

    /// A receiver counts as not pinned only if the list was read, or if nothing has the list's name.
    #[test]
    fn list_on_a_missing_drive_does_not_count_as_empty() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("known-receivers");
        std::os::unix::fs::symlink("drive/list", &link).unwrap();
        let options = SealOptions { known: Some(link), ..SealOptions::default() };
        assert!(super::check(&options, &["gallery".to_owned()], &[String::new()]).is_err());
    }

    #[test]
    fn changed_key_is_refused_until_the_user_confirms_it() {
        let folder = tempfile::tempdir().unwrap();
        let known = Some(folder.path().join("new/known-receivers"));
        let check = |pinned: &[&str], receivers: &[(&str, &str)]| {
            let pinned = pinned.iter().map(|&seal| seal.to_owned()).collect();
            let options = SealOptions { known: known.clone(), pinned, ..SealOptions::default() };
            let (names, seals): (Vec<String>, Vec<String>) =
                receivers.iter().map(|(name, seal)| ((*name).to_owned(), (*seal).to_owned())).unzip();
            let checked = super::check(&options, &names, &seals);
            checked.map_or_else(|error| error.to_string(), |()| "ok".to_owned())
        };
        assert_eq!(check(&[], &[("open", "")]), "ok");
        assert_eq!(check(&[], &[("gallery", "age1a"), ("open", "")]), "ok");
        assert_eq!(check(&[], &[("gallery", "age1a")]), "ok");
        let changed = check(&[], &[("gallery", "age1b")]);
        assert!(changed.contains("was age1a") && changed.contains("--receiver-key age1b"), "{changed}");
        assert!(check(&[], &[("gallery", "")]).contains("age1a"), "a key that is gone is a change");
        assert!(check(&["age1a"], &[("gallery", "age1b")]).contains("age1b"));
        assert_eq!(check(&["age1b"], &[("gallery", "age1b")]), "ok");
        assert_eq!(check(&[], &[("gallery", "age1b")]), "ok");
        for (saved, expected) in [
            ("\u{feff}gallery age1a\r\n", "was age1a"),
            ("# from the phone call\r\n  gallery\tage1a", "was age1a"),
            ("\u{200b}gallery age1a\n", "line 1 is not NAME KEY"),
            ("\"gallery age1a\"\n", "line 1 is not NAME KEY"),
        ] {
            std::fs::write(known.as_ref().unwrap(), saved).unwrap();
            let said = check(&[], &[("gallery", "age1b")]);
            assert!(said.contains(expected), "{saved:?}: {said}");
        }
    }
}
