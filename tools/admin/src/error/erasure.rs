//! Errors that keep an erasure in archives from starting.

use super::kind::ErrorKind;

/// Why nothing was erased. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ErasureError {
    #[error("nothing was erased, since labels were corrected during the search: run it again")]
    LabelsChanged,
    #[error(
        "{damage}. Nothing was erased: it may have other stages, which could not be found afterwards. If it is \
         lost, delete it"
    )]
    IndexDamaged { damage: String },
    #[error(
        "{images} different images have this id, so nothing was erased: tell them apart with --since, --until or \
         --path, or add --all"
    )]
    AmbiguousId { images: usize },
    #[error("nothing was erased: only an administrator's key sees all images that are on their way to the archive")]
    NotAdministrator,
}

impl ErasureError {
    pub fn kind(&self) -> ErrorKind {
        match self {
            ErasureError::LabelsChanged | ErasureError::AmbiguousId { .. } | ErasureError::NotAdministrator => {
                ErrorKind::Refused
            }
            ErasureError::IndexDamaged { .. } => ErrorKind::Damaged,
        }
    }
}
