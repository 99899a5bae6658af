//! The folder of a cluster's keys: its authorities, and the certificates that the newest usable one has signed.
//!
//! ```text
//! authority.pem   certificates and private keys: first the one that signs, then others that are trusted, too
//! admin.pem       an administrator's key
//! node-1.pem      a key for each node
//! gateway-H.pem   a certificate for HTTPS at the host H
//! *.pem           keys of clients, which only name the authorities
//! ```

use std::fs;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use client::{Credentials, text_file, warn_if_public};
use proto::ids::NodeId;
use proto::tunnel::{ADMINISTRATOR, ANY_NODE, name_of_node};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{CertificateDer, DnsName};
use time::{Duration, OffsetDateTime};
use x509_parser::extensions::GeneralName;

/// Authorities are replaced before that.
const AUTHORITY_DAYS: i64 = 3650;
const AUTHORITIES_FILE: &str = "authority.pem";
const ADMINISTRATOR_FILE: &str = "admin.pem";
const BEGIN: &str = "-----BEGIN ";
/// The name in the certificate of every gateway.
const ANY_GATEWAY: &str = "gateway.heliograph";
/// The end of all names that say who somebody is within the cluster.
const OWN_DOMAIN: &str = ".heliograph";
/// Every server is reached under these from its own machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// See the top of this file.
pub struct Folder {
    path: PathBuf,
    authorities: Vec<Authority>,
}

/// A certificate that signs others, and its private key.
struct Authority {
    certificate: String,
    private: String,
}

/// Why keys cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// A file cannot be read or written.
    #[error("{path}: {error}", path = path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The folder has keys already.
    #[error("{path} has keys already: they would be lost. Use another --dir, or `helio keys renew`", path = path.display())]
    Exists {
        /// Which folder.
        path: PathBuf,
    },
    /// A gateway's certificate would replace another key.
    #[error("{path} is another key, which would be lost: move it away, or name another host first", path = path.display())]
    Taken {
        /// Which file.
        path: PathBuf,
    },
    /// The folder has no authority.
    #[error("{path} has no authority.pem: name the folder that `helio keys init` made with --dir", path = path.display())]
    Missing {
        /// Which folder.
        path: PathBuf,
    },
    /// The authority's file is damaged.
    #[error("{path} cannot be used: {error}", path = path.display())]
    Malformed {
        /// Which.
        path: PathBuf,
        /// Why.
        error: String,
    },
}

impl Folder {
    /// Makes a folder with a new authority.
    pub fn create(path: &Path) -> Result<Folder, KeysError> {
        if path.join(AUTHORITIES_FILE).exists() {
            return Err(KeysError::Exists { path: path.to_owned() });
        }
        fs::create_dir_all(path).map_err(|error| KeysError::File { path: path.to_owned(), error })?;
        let folder = Folder { path: path.to_owned(), authorities: vec![Authority::new()] };
        folder.keep()?;
        Ok(folder)
    }

    /// Opens a folder that exists.
    pub fn open(path: &Path) -> Result<Folder, KeysError> {
        let file = path.join(AUTHORITIES_FILE);
        let text = match text_file::read(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(KeysError::Missing { path: path.to_owned() });
            }
            Err(error) => return Err(KeysError::File { path: file, error }),
        };
        warn_if_public(&file);
        let blocks = blocks(&text);
        let authorities: Vec<Authority> = blocks
            .chunks_exact(2)
            .map(|pair| Authority { certificate: pair[0].to_owned(), private: pair[1].to_owned() })
            .collect();
        if authorities.is_empty() {
            let error = "it has no certificate with a private key".to_owned();
            return Err(KeysError::Malformed { path: file, error });
        }
        Ok(Folder { path: path.to_owned(), authorities })
    }

    /// From now on, keys trust a new authority, too. It does not sign yet: those who have older keys would refuse it.
    pub fn add_authority(&mut self) -> Result<(), KeysError> {
        self.authorities.push(Authority::new());
        self.keep()
    }

    /// The newest authority signs from now on. The others are still trusted.
    pub fn use_newest(&mut self) -> Result<(), KeysError> {
        self.authorities.rotate_right(1);
        self.keep()
    }

    /// Only the authority that signs is trusted from now on.
    pub fn drop_others(&mut self) -> Result<(), KeysError> {
        self.authorities.truncate(1);
        self.keep()
    }

    /// How many authorities are trusted.
    pub fn trusted(&self) -> usize {
        self.authorities.len()
    }

    /// Makes a key for a node, valid for so many days. Without `hosts`, it keeps those of its former key.
    pub fn make_node(&self, node: NodeId, hosts: Option<&[String]>, days: u32) -> Result<PathBuf, KeysError> {
        let file = format!("node-{}.pem", node.0);
        let hosts = hosts.map_or_else(|| self.names_in(&file), <[String]>::to_vec);
        let names = with_hosts(vec![name_of_node(node), ANY_NODE.to_owned()], &hosts);
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let about = format!("Key of node {} of a Heliograph cluster", node.0);
        self.make(&file, &about, names, usages, days)
    }

    /// Makes a certificate for HTTPS at `hosts`. Nobody takes it for a node's, and no node admits it.
    pub fn make_gateway(&self, hosts: &[String], days: u32) -> Result<PathBuf, KeysError> {
        let first = hosts.first().map_or("localhost", |host| host.trim_start_matches("*."));
        let file = format!("gateway-{first}.pem");
        if self.path.join(&file).exists() && !self.is_gateway(&file) {
            return Err(KeysError::Taken { path: self.path.join(file) });
        }
        self.write_gateway(&file, hosts, days)
    }

    /// Makes a key for an administrator.
    pub fn make_administrator(&self, days: u32) -> Result<PathBuf, KeysError> {
        let about = "Key of an administrator of a Heliograph cluster";
        let names = vec![ADMINISTRATOR.to_owned()];
        self.make(ADMINISTRATOR_FILE, about, names, vec![ExtendedKeyUsagePurpose::ClientAuth], days)
    }

    /// Makes all keys in the folder anew. Those of clients keep their token. Returns their files.
    pub fn renew(&self, days: u32) -> Result<Vec<PathBuf>, KeysError> {
        let of_folder = |error| KeysError::File { path: self.path.clone(), error };
        let mut names: Vec<String> = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(of_folder)? {
            let name = entry.map_err(of_folder)?.file_name().to_string_lossy().into_owned();
            if name.ends_with(".pem") && name != AUTHORITIES_FILE {
                names.push(name);
            }
        }
        names.sort_unstable();
        let renew = |name: String| {
            let node = name.strip_prefix("node-").and_then(|rest| rest.strip_suffix(".pem")?.parse().ok());
            match node {
                Some(node) => self.make_node(NodeId(node), None, days),
                None if name == ADMINISTRATOR_FILE => self.make_administrator(days),
                None if self.is_gateway(&name) => self.write_gateway(&name, &self.names_in(&name), days),
                None => self.renew_client(&name),
            }
        };
        names.into_iter().map(renew).collect()
    }

    fn write_gateway(&self, file: &str, hosts: &[String], days: u32) -> Result<PathBuf, KeysError> {
        let names = with_hosts(vec![ANY_GATEWAY.to_owned()], hosts);
        let about = "Key of a gateway of a Heliograph cluster";
        self.make(file, about, names, vec![ExtendedKeyUsagePurpose::ServerAuth], days)
    }

    fn is_gateway(&self, file: &str) -> bool {
        self.names_in(file).iter().any(|name| name == ANY_GATEWAY)
    }

    /// The names and addresses in the own certificate of a file; none if there is no such file or certificate.
    fn names_in(&self, file: &str) -> Vec<String> {
        let credentials = Credentials::load(&self.path.join(file)).ok();
        credentials.and_then(|credentials| names_of(credentials.certificate()?)).unwrap_or_default()
    }

    fn renew_client(&self, name: &str) -> Result<PathBuf, KeysError> {
        let path = self.path.join(name);
        let text = text_file::read(&path).map_err(|error| KeysError::File { path: path.clone(), error })?;
        let own = text.find(BEGIN).map_or(&text[..], |at| &text[..at]);
        write_secret(&path, &format!("{own}{}", self.trust()))?;
        Ok(path)
    }

    fn make(
        &self,
        file: &str,
        about: &str,
        names: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        days: u32,
    ) -> Result<PathBuf, KeysError> {
        let path = self.path.join(AUTHORITIES_FILE);
        let malformed = |error: rcgen::Error| KeysError::Malformed { path: path.clone(), error: error.to_string() };
        let Authority { certificate, private } = &self.authorities[0];
        let signs = KeyPair::from_pem(private).map_err(malformed)?;
        let issuer = Issuer::from_ca_cert_pem(certificate, signs).map_err(malformed)?;
        let mut params = CertificateParams::new(names).map_err(malformed)?;
        params.distinguished_name = named(about);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, i64::from(days));
        let own = new_pair();
        let certificate = params.signed_by(&own, &issuer).map_err(malformed)?;
        let valid_until = params.not_after.date();
        let text = format!(
            "{about}, valid until {valid_until}. Keep it secret.\n{}{}{}",
            certificate.pem(),
            own.serialize_pem(),
            self.trust()
        );
        let path = self.path.join(file);
        write_secret(&path, &text)?;
        Ok(path)
    }

    /// The certificates of all authorities.
    fn trust(&self) -> String {
        self.authorities.iter().map(|authority| authority.certificate.as_str()).collect()
    }

    fn keep(&self) -> Result<(), KeysError> {
        let mut text =
            "Authorities of a Heliograph cluster. Whoever has this file can make any key: keep it offline.\n"
                .to_owned();
        for Authority { certificate, private } in &self.authorities {
            text += certificate;
            text += private;
        }
        write_secret(&self.path.join(AUTHORITIES_FILE), &text)
    }
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        let number: String = new_pair().public_key_raw().iter().skip(1).take(4).map(|b| format!("{b:02x}")).collect();
        params.distinguished_name = named(&format!("Heliograph authority {number}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        set_validity(&mut params, AUTHORITY_DAYS);
        let own = new_pair();
        let certificate = params.self_signed(&own).expect("the parameters are constants");
        Authority { certificate: certificate.pem(), private: own.serialize_pem() }
    }
}

/// A name or address for a certificate, as the user wrote it.
pub fn parse_host(text: &str) -> Result<String, String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    if name.ends_with(OWN_DOMAIN) {
        return Err(format!("names that end in {OWN_DOMAIN} are reserved for the cluster: choose another one"));
    }
    match DnsName::try_from(name.strip_prefix("*.").unwrap_or(&name)) {
        Ok(_) => Ok(name.clone()),
        Err(_) => Err("expected a host name in ASCII or an IP address, without a scheme or port".to_owned()),
    }
}

/// Adds the hosts at which a server is reached, each once.
fn with_hosts(mut names: Vec<String>, hosts: &[String]) -> Vec<String> {
    for host in hosts.iter().map(String::as_str).chain(LOOPBACK) {
        if !host.ends_with(OWN_DOMAIN) && !names.iter().any(|name| name == host) {
            names.push(host.to_owned());
        }
    }
    names
}

fn names_of(certificate: &[u8]) -> Option<Vec<String>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|address| address.to_string())
        }
        _ => None,
    };
    Some(parsed.subject_alternative_name().ok()??.value.general_names.iter().filter_map(text).collect())
}

fn named(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

/// ECDSA on P-256.
fn new_pair() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the system provides random numbers")
}

/// It begins an hour ago, for machines whose clock is late.
fn set_validity(params: &mut CertificateParams, days: i64) {
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - Duration::hours(1), now + Duration::days(days));
}

/// The PEM blocks of a text.
fn blocks(text: &str) -> Vec<&str> {
    let starts: Vec<usize> = text.match_indices(BEGIN).map(|(at, _)| at).collect();
    let ends = starts.iter().skip(1).copied().chain([text.len()]);
    starts.iter().zip(ends).map(|(&start, end)| &text[start..end]).collect()
}

/// Writes a file that only its owner can read, whole or not at all.
pub fn write_secret(path: &Path, text: &str) -> Result<(), KeysError> {
    let failed = |error| KeysError::File { path: path.to_owned(), error };
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let new = folder.join(format!(".{name}.new"));
    let mut file =
        fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new).map_err(failed)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
    fs::rename(&new, path).map_err(failed)
}

/// The text of a client's key file.
pub fn client_file(name: &str, token: &[u8], authorities: &[CertificateDer<'_>]) -> String {
    let token: String = token.iter().map(|byte| format!("{byte:02x}")).collect();
    let certificates: String = authorities.iter().map(|authority| pem_of(authority)).collect();
    format!(
        "Key of {name} for a Heliograph cluster. Whoever has it can act as {name}: keep it secret.\nName: {name}\nToken: {token}\n{certificates}"
    )
}

fn pem_of(certificate: &[u8]) -> String {
    pem::encode(&pem::Pem::new("CERTIFICATE", certificate))
}
