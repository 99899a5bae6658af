//! Makes keys for a cluster that this program starts, or finds the user's key for an existing one.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use ::node::keys::key_id;
use admin::keys::authority::KeyFolder;
use heliograph::connecting::credentials::KeySource;
use heliograph::{Client, Options};
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use proto::ids::NodeId;
use tempfile::TempDir;

use crate::failure::{BenchError, failed};

const VALID_DAYS: u32 = 365;

/// Client options for an existing cluster, with the key that `HELIO_KEY` names.
pub fn options_for(nodes: &[String]) -> Options {
    let mut options = Options::new(nodes.iter().cloned());
    options.key = users_key().map(KeySource::File);
    options
}

/// The file that `HELIO_KEY` names.
pub fn users_key() -> Option<PathBuf> {
    std::env::var_os("HELIO_KEY").filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// A folder with the keys of nodes and an administrator, as `helio keys init` makes it.
pub fn make(nodes: u64) -> Result<TempDir, BenchError> {
    let folder = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .map_err(failed("a directory for keys"))?;
    let authority = KeyFolder::create(folder.path()).map_err(BenchError::from_cause)?;
    for node in 1..=nodes {
        authority.make_node(NodeId(node), None, VALID_DAYS).map_err(BenchError::from_cause)?;
    }
    authority.make_administrator(VALID_DAYS).map_err(BenchError::from_cause)?;
    Ok(folder)
}

/// Makes keys that may send to one name, as `camera-0` and so on. Returns their tokens.
pub fn grant_cameras(options: &Options, count: usize, to: &str) -> Result<Vec<String>, BenchError> {
    let mut administrator = Client::new(options.clone()).map_err(BenchError::from_cause)?;
    let grant = |number: usize| {
        let mut token = [0; heliograph::connecting::credentials::TOKEN_BYTES];
        getrandom::fill(&mut token).map_err(failed("random numbers"))?;
        let name = format!("camera-{number}");
        let send_as = vec![name.clone()];
        let send_to = vec![to.to_owned()];
        let grant = Grant { key: key_id(&token), name, send_as, send_to, ..Grant::default() };
        administrator.change_cluster(ClusterChange::Grant(grant)).map_err(failed("make a key"))?;
        Ok(hex::encode(token))
    };
    (0..count).map(grant).collect()
}

/// Writes a key file for each of these tokens beside the administrator's.
pub fn write_camera_files(beside: &Path, tokens: &[String]) -> Result<Vec<PathBuf>, BenchError> {
    let administrator = fs::read_to_string(beside).map_err(failed("admin.pem"))?;
    let authority = &administrator[administrator.rfind("-----BEGIN").ok_or("admin.pem has no certificate")?..];
    let files = tokens.iter().enumerate().map(|(number, token)| {
        let path = beside.with_file_name(format!("camera-{number}.pem"));
        write_secret(&path, &format!("Token: {token}\n{authority}")).map_err(failed("a camera's key"))?;
        Ok(path)
    });
    files.collect()
}

/// Writes a new file that only its owner can read.
pub fn write_secret(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
