//! The row of the FTP server: cameras upload without TLS, each with one passive transfer at a time.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use cluster::address::{free_ports, own_address};
use cluster::wait::poll;
use tempfile::TempDir;

use super::arrivals::Expected;
use super::background::Background;
use super::batch::Batch;
use super::modules::Interpreters;
use super::native;
use super::site::Site;
use crate::failure::{BenchError, failed};
use crate::harness::programs::output_of;
use crate::harness::testbed::{RECEIVER, TIMEOUT};
use crate::traffic::gateway_connection::connect;
use crate::traffic::http_inbox;

const CAMERAS_MAX: usize = 16;
const PASSWORD_BYTES: usize = 16;
const RUN_MODULE: &str = "import runpy; runpy.run_module('heliograph.ftp', run_name='__main__')";
const START_POLL: Duration = Duration::from_millis(20);

pub struct FtpServer {
    process: Background,
    address: SocketAddr,
    password: String,
    _folder: TempDir,
}

/// The control connection of a camera.
struct Camera {
    control: BufReader<TcpStream>,
    server: SocketAddr,
}

impl FtpServer {
    /// Fails with the remedy if the server cannot run.
    pub fn check(interpreters: &Interpreters) -> Result<(), BenchError> {
        interpreters.check_python("heliograph.ftp, pyftpdlib, PIL", "[ftp]")
    }

    pub fn start(site: &Site, interpreters: &Interpreters) -> Result<FtpServer, BenchError> {
        let folder = site.testbed.scratch()?;
        let mut random = [0; PASSWORD_BYTES];
        getrandom::fill(&mut random).map_err(failed("random numbers"))?;
        let password = hex::encode(random);
        let (typed, mut keyboard) = io::pipe().map_err(failed("pipe"))?;
        writeln!(keyboard, "{password}").map_err(failed("pipe"))?;
        let hash = output_of(interpreters.python(RUN_MODULE).arg("--hash-password").stdin(typed))?;

        let host = own_address();
        let address = SocketAddr::new(host, free_ports(host, 1).map_err(failed("a port for FTP"))?[0]);
        let nodes = site.testbed.urls().join(",");
        let key_file = site.key_file.display();
        let mut config =
            format!("[server]\nnodes = {nodes}\nkey_file = {key_file}\nfolder = ftp\nlisten = {address}\n");
        for number in 0..CAMERAS_MAX {
            config += &format!("[camera camera-{number}]\npassword = {}\nto = {RECEIVER}\n", hash.trim());
        }
        let file = folder.path().join("ftp.conf");
        fs::write(&file, config).map_err(failed("the FTP server's configuration"))?;
        let mut process =
            Background::start("the FTP server", interpreters.python(RUN_MODULE).arg("--config").arg(file))?;
        let listens = || process.check().map(|()| TcpStream::connect(address).is_ok());
        if !poll(TIMEOUT, START_POLL, listens, |found| !matches!(found, Ok(false)))? {
            return Err(BenchError::Check("the FTP server does not listen".to_owned()));
        }
        Ok(FtpServer { process, address, password, _folder: folder })
    }

    pub fn send(&mut self, site: &Site, batch: &Batch) -> Result<f64, BenchError> {
        self.process.check()?;
        let log_in = |number| Camera::log_in(self.address, number, &self.password).map_err(failed("logging in"));
        let mut cameras: Vec<Camera> = (0..batch.in_flight.min(CAMERAS_MAX)).map(log_in).collect::<Result<_, _>>()?;
        let upload = |camera: &mut Camera, number| {
            camera.upload(&batch.path(number), batch.bytes(number)).map_err(failed("an upload"))
        };
        native::receive(site, batch, Expected::Unlabelled, |_| http_inbox::share(&mut cameras, batch.count, upload))
    }
}

impl Camera {
    fn log_in(server: SocketAddr, number: usize, password: &str) -> io::Result<Camera> {
        let mut camera = Camera { control: BufReader::new(connect(server)?), server };
        camera.reply("220")?;
        camera.ask(&format!("USER camera-{number}"), "331")?;
        camera.ask(&format!("PASS {password}"), "230")?;
        camera.ask("TYPE I", "200")?;
        Ok(camera)
    }

    fn upload(&mut self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let reply = self.ask("EPSV", "229")?;
        let port = reply.split('|').nth(3).and_then(|port| port.parse().ok());
        let port = port.ok_or_else(|| io::Error::other(format!("expected a port: {reply}")))?;
        let mut data = connect(SocketAddr::new(self.server.ip(), port))?;
        self.ask(&format!("STOR {path}"), "1")?;
        data.write_all(bytes)?;
        drop(data);
        self.reply("226").map(drop)
    }

    fn ask(&mut self, command: &str, code: &str) -> io::Result<String> {
        self.control.get_mut().write_all(format!("{command}\r\n").as_bytes())?;
        self.reply(code)
    }

    /// Reads a reply of one line, which must begin with `code`.
    fn reply(&mut self, code: &str) -> io::Result<String> {
        let mut line = String::new();
        self.control.read_line(&mut line)?;
        if line.starts_with(code) { Ok(line) } else { Err(io::Error::other(format!("expected {code}, not {line:?}"))) }
    }
}
