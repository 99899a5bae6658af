//! Who vouches for a receiver's key? The cluster says which one a receiver has, and could lie. So this machine remembers the first one that it
//! saw, as ssh does, and refuses another one until the user confirms it.
//!
//! Each line of the file is a name and a key, or a comment after `#`. The last line of a name counts. Lines are only appended, so programs that run at the same
//! time lose none. The cluster's id is no part of a line: a cluster that lies about a key would lie about its id, too.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};

use proto::name::check_receiver;

use crate::error::{ClientError, SendError};
use crate::shell::options::SealOptions;
use crate::text_file;

/// Whether these receivers have the keys that the user expects. New ones are remembered.
pub(super) fn check(options: &SealOptions, receivers: &[String], seals: &[String]) -> Result<(), SendError> {
    let SealOptions { known, pinned, .. } = options;
    for (name, found) in receivers.iter().zip(seals) {
        if !pinned.is_empty() && !pinned.contains(found) {
            return Err(SendError::KeyNotPinned { name: name.clone(), found: found.clone() });
        }
    }
    let Some(path) = known else { return Ok(()) };
    let failed = |error| ClientError::File { path: path.clone(), error };
    let text = match text_file::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.map_err(failed)?,
    };
    let known = parse(&text).map_err(failed)?;
    let mut lines = Vec::new();
    for (name, found) in receivers.iter().zip(seals) {
        let known = known.get(name.as_str()).copied().unwrap_or_default();
        if known == found {
            continue;
        }
        if !known.is_empty() && !pinned.contains(found) {
            let (name, known, found) = (name.clone(), known.to_owned(), found.clone());
            return Err(SendError::KeyChanged { name, known, found, file: path.clone() });
        }
        lines.push(format!("{name} {found}\n"));
    }
    if lines.is_empty() {
        return Ok(());
    }
    // An editor may have left the last line open.
    let line_end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    path.parent().map_or(Ok(()), fs::create_dir_all).map_err(failed)?;
    Ok(text_file::append(path, &format!("{line_end}{}", lines.concat())).map_err(failed)?)
}

fn parse(text: &str) -> io::Result<BTreeMap<&str, &str>> {
    let mut known = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines()) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            // A name with a quote or an invisible character would match no receiver, and leave the one that was meant without a key.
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
    use crate::shell::options::SealOptions;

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
