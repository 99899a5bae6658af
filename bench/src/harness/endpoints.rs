//! HTTP and S3 endpoints in started nodes, and a client's key for them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use cluster::address::{free_ports, own_address};
use gateway::S3Secret;
use tempfile::TempDir;

use super::keys;
use super::programs::finish;
use super::testbed::{Gateways, Testbed, TestbedLayout};
use crate::failure::{BenchError, failed};

/// It must outlive the nodes, which read the secret in its folder.
pub struct NodeEndpoints {
    /// The S3 endpoint of each node. `Testbed::gateways` has those of HTTP.
    pub s3: Vec<SocketAddr>,
    secret_flag: String,
    folder: TempDir,
}

impl NodeEndpoints {
    /// Turns both endpoints on in each node. The nodes must run `helio`.
    pub fn add_to(layout: &mut TestbedLayout) -> Result<NodeEndpoints, BenchError> {
        let folder = tempfile::tempdir().map_err(failed("a directory"))?;
        let secret_file = folder.path().join("s3.secret");
        let text = S3Secret::new_text().map_err(failed("a secret for S3"))?;
        keys::write_secret(&secret_file, &text).map_err(failed("a secret for S3"))?;
        let secret_flag = format!("--s3-secret={}", secret_file.display());

        let host = own_address();
        let ports = free_ports(host, layout.setup.nodes as usize).map_err(failed("ports for S3"))?;
        let s3 = Vec::from_iter(ports.into_iter().map(|port| SocketAddr::new(host, port)));
        layout.flags = s3.iter().map(|address| vec![format!("--s3={address}")]).collect();
        if layout.has_keys || layout.setup.keys.is_some() {
            for flags in &mut layout.flags {
                flags.push(secret_flag.clone());
            }
        }
        layout.gateways = Gateways::InNodes;
        Ok(NodeEndpoints { s3, secret_flag, folder })
    }

    /// Makes a key that may send and receive under every name. Its credentials for S3 lie beside it.
    pub fn make_key(&self, testbed: &Testbed, helio: &Path, name: &str) -> Result<PathBuf, BenchError> {
        let file = self.folder.path().join("client.pem");
        let rights = ["--send-as=*", "--send-to=*", "--receive=*", "--s3", &self.secret_flag];
        finish(testbed.helio(helio, &["keys", "client", name]).args(rights).arg("--out").arg(&file))?;
        Ok(file)
    }
}
