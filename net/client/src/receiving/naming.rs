//! The names that the file of an image may get, the best one first. The store takes the first that is free and that the
//! filesystem accepts.
//!
//! ```text
//! Naming::Paths   DCIM/a:b.jpg              the image's own path
//!                 DCIM/a:b~42.jpg           that is taken; 42 is the image's place in the inbox
//!                 DCIM/a:b~17-5.jpg         that is taken, too; 17 and 5 are the numbers of the image's id
//!                 DCIM/a_b.jpg              the filesystem refuses the name
//!                 DCIM~2/a:b.jpg            DCIM is a file or a symbolic link
//! both            000000000042-a_b.jpg      by place; with paths, only if none of the above works
//!                 000000000042-2-a_b.jpg    that is taken
//! ```

use proto::client::ImageHead;
use proto::limits::FILE_NAME_BYTES_MAX;
use proto::name::check_file_name;

use crate::files::file_name::{portable_name, safe_name, visible_name, with_suffix};
use crate::limits::FILE_NAMES_TRIED_MAX;

/// The names of the receiver's own files begin with this.
const OWN_PREFIX: &str = ".heliograph-";
const SEQUENCE_DIGITS: usize = 12;

/// How a `DirectoryInbox` names its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Naming {
    /// All in one folder, by the image's place in the inbox and a safe form of its name: `000000000042-photo.jpg`.
    #[default]
    Places,
    /// By the image's path, or its name if it has no path, and with its modification time. The leading dot of a file or
    /// folder becomes `_`, so that no sender creates hidden files.
    Paths,
}

/// The path that the sender gave the image. No part of it is empty, "." or "..".
pub(super) fn own_path(head: &ImageHead) -> String {
    match head.details.path() {
        Some(path) => path.to_owned(),
        // No node has checked the name inside a sealed image.
        None if head.name.is_empty() || check_file_name(&head.name).is_err() => safe_name(&head.name),
        None => head.name.clone(),
    }
}

/// A sender's path without hidden parts. `forms_of` removes the dot from the receiver's own names.
pub(super) fn unhidden(path: &str) -> String {
    let parts = path.split('/').map(|part| if is_ours(part) { part.to_owned() } else { visible_name(part) });
    Vec::from_iter(parts).join("/")
}

/// The names for a folder. They are the same for every image, so that the files of one folder stay together.
pub(super) fn folder_names(name: &str) -> impl Iterator<Item = String> {
    let portable = portable_name(name);
    let first = forms_of(name);
    first.into_iter().chain((2..=FILE_NAMES_TRIED_MAX).map(move |number| format!("{portable}~{number}")))
}

/// The names for the file of an image, in its folder. Images of several inboxes may share both name and place.
pub(super) fn file_names(name: &str, head: &ImageHead) -> impl Iterator<Item = String> {
    forms_of(name).into_iter().flat_map(move |form| {
        let by_place = with_suffix(&form, &format!("~{}", head.seq.0), FILE_NAME_BYTES_MAX);
        let by_id = with_id(&form, head);
        [form, by_place, by_id]
    })
}

/// A form of the name that no other image of the cluster gets.
pub(super) fn with_id(name: &str, head: &ImageHead) -> String {
    with_suffix(name, &format!("~{}-{}", head.image.session.0, head.image.sequence.0), FILE_NAME_BYTES_MAX)
}

/// The names that begin with the image's place.
pub(super) fn place_names(head: &ImageHead, ending: &str, naming: Naming) -> impl Iterator<Item = String> {
    let place = format!("{:0SEQUENCE_DIGITS$}", head.seq.0);
    let safe = safe_name(&head.name);
    // With paths, a sender could have taken every name that can be foreseen, and the filesystem may refuse all of them.
    let unforeseen = if naming == Naming::Paths {
        Some(format!("{place}-{:016x}{ending}", getrandom::u64().unwrap_or(0)))
    } else {
        None
    };
    let numbered = (1..=FILE_NAMES_TRIED_MAX).map(move |attempt| match attempt {
        1 => format!("{place}-{safe}{ending}"),
        _ => format!("{place}-{attempt}-{safe}{ending}"),
    });
    numbered.chain(unforeseen)
}

/// Whether the file at `path` lacks a part of what the sender called it.
pub(super) fn is_renamed(head: &ImageHead, path: &str, ending: &str, naming: Naming) -> bool {
    let given = head.details.path().unwrap_or(&head.name);
    let is_kept = match naming {
        Naming::Places => path.ends_with(&format!("-{}{ending}", head.name)),
        Naming::Paths => path == format!("{given}{ending}"),
    };
    !given.is_empty() && !is_kept
}

/// The name itself, and one that every filesystem takes. Our own names are avoided in every folder, since another
/// receiver may use that one, and in any case of letters.
fn forms_of(name: &str) -> Vec<String> {
    let mut forms = vec![portable_name(name)];
    if !is_ours(name) && forms[0] != name {
        forms.insert(0, name.to_owned());
    }
    forms
}

fn is_ours(name: &str) -> bool {
    name.get(..OWN_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(OWN_PREFIX))
}
