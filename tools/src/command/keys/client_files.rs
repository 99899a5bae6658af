//! Puts a client's new key and S3 credentials in place. They replace only this client's former ones for this cluster.
//! Those of another client or cluster get a numbered copy first, and a key takes the place of no other kind of file.

use std::io;
use std::path::{Path, PathBuf};

use admin::keys::display::short_id;
use admin::keys::key_file::{KeyFileContent, client_file, trusts_any};
use admin::secret_file::{StagedFile, backup};
use admin::text::utc_time::{self, now_ms};
use heliograph::Credentials;
use heliograph::files::text_file;
use node::keys::key_id;
use proto::grants::KeyId;

use super::s3;
use crate::terminal::exit::{Cause, Failure, file_failure};

/// Files that are written, but do not have their names yet. So the cluster gets no key that cannot be stored.
pub struct ClientFiles<'a> {
    path: &'a Path,
    name: &'a str,
    administrator: &'a Credentials,
    key: StagedFile,
    credentials: Option<StagedFile>,
}

impl<'a> ClientFiles<'a> {
    pub fn prepare(
        path: &'a Path,
        name: &'a str,
        token: &[u8],
        administrator: &'a Credentials,
    ) -> Result<ClientFiles<'a>, Failure> {
        former_key(path)?;
        let comment = format!("Id: {}\nMade: {}\n", short_id(&key_id(token)), utc_time::format(now_ms()));
        let text = comment + &client_file(name, token, administrator.authorities());
        let key = StagedFile::new(path, text).map_err(file_failure(path))?;
        Ok(ClientFiles { path, name, administrator, key, credentials: None })
    }

    pub fn add_credentials(&mut self, text: &str) -> Result<(), Failure> {
        let path = credentials_path(self.path);
        if path == self.path {
            let text = "the S3 credentials would replace the key: let --out end in .pem, not in .s3";
            return Err(Failure::new(Cause::Usage, text));
        }
        self.credentials = Some(StagedFile::new(&path, text).map_err(file_failure(&path))?);
        Ok(())
    }

    /// Gives the files their names. Returns this client's former key, if the file had one.
    pub fn publish(self) -> Result<Option<KeyId>, Failure> {
        let ClientFiles { path, name, administrator, key, credentials } = self;
        let mut replaced = None;
        if let Some(key) = key.create().map_err(file_failure(path))? {
            let former = former_key(path)?;
            let is_own = |key: &&Credentials| key.name() == Some(name) && trusts_any(key, administrator.authorities());
            replaced = former.as_ref().filter(is_own).map(|key| key_id(key.token()));
            replace(key, path, former.is_some() && replaced.is_none()).map_err(file_failure(path))?;
        }
        let path = credentials_path(path);
        if let Some(credentials) = credentials.map_or(Ok(None), StagedFile::create).map_err(file_failure(&path))? {
            let is_former = replaced.is_some() && text_file::read(&path).is_ok_and(|text| s3::is_only_for(&text, name));
            replace(credentials, &path, !is_former).map_err(file_failure(&path))?;
        }
        Ok(replaced)
    }
}

/// Where the S3 credentials of a key go.
pub fn credentials_path(key: &Path) -> PathBuf {
    key.with_extension("s3")
}

fn former_key(path: &Path) -> Result<Option<Credentials>, Failure> {
    match KeyFileContent::read(path).map_err(file_failure(path))? {
        KeyFileContent::Nothing => Ok(None),
        KeyFileContent::Key(key) if !key.token().is_empty() => Ok(Some(key)),
        KeyFileContent::Key(_) | KeyFileContent::Other => {
            let text =
                format!("{} is no client's key, and would be lost: name another file with --out", path.display());
            Err(Failure::new(Cause::File, text))
        }
    }
}

fn replace(draft: StagedFile, path: &Path, needs_copy: bool) -> io::Result<()> {
    if needs_copy {
        let copy = backup(path)?;
        note!("{} may have been for another client or cluster; it is kept as {}", path.display(), copy.display());
    }
    draft.replace()
}
