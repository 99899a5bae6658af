//! Where the archive of a test is, and what its owner can do there with other tools.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use std::{env, fs};

use archive::{ArchiveLocation, NewObject, OpenMode};

use crate::archive::mock_bucket::{self, ACCESS_KEY, MockBucket};
use crate::archive::proxy::Proxy;
use crate::setup::TIMEOUT;

/// What a test needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Any,
    Folder,
    Bucket,
    Versioned,
    Mock,
}

pub struct Store {
    address: String,
    backend: Backend,
    proxy: Option<Proxy>,
}

enum Backend {
    Folder,
    Mock(Arc<Mutex<MockBucket>>),
    Server(Box<dyn archive::ArchiveStore>),
}

impl Store {
    pub fn new(kind: Kind, home: &Path) -> Store {
        let variable = if kind == Kind::Versioned { "HELIO_TEST_VERSIONED_BUCKET" } else { "HELIO_TEST_BUCKET" };
        match (kind, env::var(variable)) {
            (Kind::Folder, _) | (Kind::Any, Err(_)) => {
                fs::create_dir(home.join("store")).unwrap();
                Store { address: home.join("store").display().to_string(), backend: Backend::Folder, proxy: None }
            }
            (Kind::Mock, _) | (_, Err(_)) => {
                let mock = MockBucket { is_versioned: kind == Kind::Versioned, ..MockBucket::default() };
                let mock = Arc::new(Mutex::new(mock));
                let proxy = Some(Proxy::to(mock_bucket::serve(mock.clone())));
                Store { address: "s3://mock/plant".to_owned(), backend: Backend::Mock(mock), proxy }
            }
            (_, Ok(bucket)) => Store::on_server(&bucket),
        }
    }

    fn on_server(bucket: &str) -> Store {
        // This process is a client, too, and cannot change its own variables.
        let is_endpoint = |name: &str| name.contains("ENDPOINT") && name != "AWS_ENDPOINT_URL";
        let stray = Vec::from_iter(inherited().filter(|name| !name.starts_with("AWS_") || is_endpoint(name)));
        assert!(stray.is_empty(), "unset {stray:?}");
        let endpoint = env::var("AWS_ENDPOINT_URL").unwrap();
        let proxy = Some(Proxy::to(endpoint.trim_start_matches("http://").parse().unwrap()));
        let address = format!("s3://{bucket}/commands-{:016x}", getrandom::u64().unwrap());
        let server = ArchiveLocation::parse(address.as_ref()).unwrap().connect(OpenMode::Open, TIMEOUT).unwrap();
        Store { address, backend: Backend::Server(server), proxy }
    }

    /// Sets `A` to the archive's address, and leaves the command no way to another server.
    pub fn configure(&self, command: &mut Command) {
        inherited().for_each(|name| _ = command.env_remove(name));
        command.env("A", &self.address);
        if let Some(proxy) = &self.proxy {
            command.env("AWS_ENDPOINT_URL", format!("http://{}", proxy.address));
            command.env("AWS_EC2_METADATA_DISABLED", "true").envs(self.credentials());
        }
    }

    pub fn credentials(&self) -> [(&'static str, String); 2] {
        let is_real = matches!(self.backend, Backend::Server(_));
        [("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", "mock-secret")]
            .map(|(name, mock)| (name, if is_real { env::var(name).unwrap() } else { mock.to_owned() }))
    }

    pub fn proxy(&self) -> &Proxy {
        self.proxy.as_ref().unwrap()
    }

    pub fn mock(&self) -> MutexGuard<'_, MockBucket> {
        let Backend::Mock(mock) = &self.backend else { panic!("it is no mock") };
        mock.lock().unwrap()
    }

    /// The objects whose names begin with this, ascending.
    pub fn names(&self, start: &str) -> Vec<String> {
        let mut names = self.below(Path::new(""));
        names.retain(|name| name.starts_with(start));
        names.sort();
        names
    }

    pub fn write(&self, name: &str, bytes: &[u8]) {
        let bytes = bytes.to_vec();
        match &self.backend {
            Backend::Folder => fs::write(Path::new(&self.address).join(name), bytes).unwrap(),
            Backend::Mock(_) => _ = self.mock().objects.insert(format!("plant/{name}"), bytes),
            Backend::Server(server) => server.put(&[NewObject { name: name.to_owned(), bytes: bytes.into() }]).unwrap(),
        }
    }

    /// Returns its bytes.
    pub fn remove(&self, name: &str) -> Vec<u8> {
        let path = Path::new(&self.address).join(name);
        match &self.backend {
            Backend::Folder => fs::read(&path).inspect(|_| fs::remove_file(&path).unwrap()).unwrap(),
            Backend::Mock(_) => self.mock().objects.remove(&format!("plant/{name}")).unwrap(),
            Backend::Server(server) => {
                server.read(name, 0..1 << 20).inspect(|_| server.delete(&[name.to_owned()]).unwrap()).unwrap().into()
            }
        }
    }

    fn below(&self, folder: &Path) -> Vec<String> {
        let text = folder.to_str().unwrap();
        match &self.backend {
            Backend::Folder => match fs::read_dir(Path::new(&self.address).join(folder)) {
                Ok(all) => all.flat_map(|child| self.below(&folder.join(child.unwrap().file_name()))).collect(),
                Err(_) => vec![text.to_owned()],
            },
            Backend::Mock(_) => self.mock().objects.keys().map(|key| key.replacen("plant/", "", 1)).collect(),
            Backend::Server(server) => {
                let deeper = server.folders(text).unwrap().into_iter().flat_map(|name| self.below(&folder.join(name)));
                server.list(text).unwrap().into_iter().map(|entry| entry.name).chain(deeper).collect()
            }
        }
    }
}

/// The variables that could lead a request elsewhere.
fn inherited() -> impl Iterator<Item = String> {
    let others = ["HELIO_INSTANCE_CREDENTIALS", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"];
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(move |name| name.starts_with("AWS_") || others.contains(&name.to_uppercase().as_str()))
}
