//! Credentials for S3 tools.

use std::path::Path;

use admin::secret_file::{StagedFile, exists};
use gateway::S3Secret;
use heliograph::connecting::credentials::TOKEN_BYTES;
use proto::grants::Grant;
use proto::name::check_name;

use crate::terminal::exit::{Cause, Failure, file_failure};

/// Writes a new secret for the S3 endpoints, unless there is one: all credentials depend on it. Returns whether it did.
pub fn make_secret(path: &Path) -> Result<bool, Failure> {
    if exists(path) {
        return Ok(false);
    }
    let text = S3Secret::new_text().map_err(|error| Failure::new(Cause::Machine, error))?;
    Ok(StagedFile::new(path, text).and_then(StagedFile::create).map_err(file_failure(path))?.is_none())
}

/// Whether a text has nothing but what `credentials` makes for this sender.
pub fn is_only_for(text: &str, sender: &str) -> bool {
    text.starts_with(&format!("[default]\naws_access_key_id = {sender}.")) && text.lines().count() == 3
}

/// The text of a file in the format of `~/.aws/credentials`.
pub fn credentials(secret: &Path, grant: &Grant, token: &[u8; TOKEN_BYTES]) -> Result<String, Failure> {
    let is_allowed = grant.send_as.is_empty() || grant.may_send_as(&grant.name);
    let sender =
        if is_allowed { Some(&grant.name) } else { grant.send_as.iter().find(|name| check_name(name).is_ok()) };
    let unnamed =
        "S3 tools cannot choose their sender's name: let --send-as allow the key's own name, or give one without *";
    let sender = sender.ok_or_else(|| Failure::new(Cause::Usage, unnamed))?;
    if secret.parent().is_some_and(|folder| folder.is_dir() || folder.as_os_str().is_empty()) && make_secret(secret)? {
        say!(
            "{}: a new secret. Copy it to each machine with an S3 door, and name it there with --s3-secret.",
            secret.display()
        );
    }
    let unusable = |error| {
        Failure::new(Cause::File, format!("{}: {error}; name the doors' secret with --s3-secret", secret.display()))
    };
    let (id, key) = S3Secret::load(secret).and_then(|secret| secret.credentials(sender, token)).map_err(unusable)?;
    Ok(format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {key}\n"))
}
