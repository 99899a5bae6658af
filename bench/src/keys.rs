//! Keys for a cluster that this program starts, and the user's for one that runs.

use std::fs::{OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use client::credentials::KeySource;
use client::{Client, Options};
use proto::ids::NodeId;
use proto::tunnel::{ADMINISTRATOR, ANY_NODE, name_of_node};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256};
use tempfile::TempDir;

use crate::failure::failed;

/// For a running cluster. It has the key that `HELIO_KEY` names, unless the cluster answers without one.
pub fn options_for(nodes: &[String]) -> Options {
    let mut options = Options::new(nodes.iter().cloned());
    let is_open = || {
        let probing = Options { deadline: Some(Duration::from_secs(3)), ..options.clone() };
        Client::new(probing).and_then(|mut client| client.status()).is_ok()
    };
    let key = std::env::var_os("HELIO_KEY").filter(|path| !path.is_empty() && !is_open());
    options.key = key.map(|path| KeySource::File(path.into()));
    options
}

/// A folder with the keys of nodes and an administrator, as `helio keys init` makes it.
pub fn make(nodes: u64) -> Result<TempDir, String> {
    let folder = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .map_err(failed("a folder for keys"))?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Authority of a benchmark");
    let authority =
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).and_then(|pair| CertifiedIssuer::self_signed(params, pair));
    let authority = authority.map_err(failed("make an authority"))?;
    let text = |names: Vec<String>| {
        let own = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = CertificateParams::new(names)?.signed_by(&own, &authority)?;
        Ok::<_, rcgen::Error>([certificate.pem(), own.serialize_pem(), authority.pem()].concat())
    };
    let of_node = |node| (format!("node-{node}.pem"), vec![name_of_node(NodeId(node)), ANY_NODE.to_owned()]);
    for (file, names) in (1..=nodes).map(of_node).chain([("admin.pem".to_owned(), vec![ADMINISTRATOR.to_owned()])]) {
        write_secret(&folder.path().join(&file), &text(names).map_err(failed(&file))?).map_err(failed(&file))?;
    }
    Ok(folder)
}

fn write_secret(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
