//! `nodes[].intents` of `helio status --json` is the number of undecided images. 3dc9b88 had this field; 238621f lacks it.

use std::io;
use std::sync::{Arc, Mutex, mpsc};

use client::{ImageSource, Options, Sender};
use proto::ids::Fingerprint;

use crate::script::Site;

const LENGTH: usize = 3 << 20;

/// Zeros. The last ones can be read only once the other end of the channel is dropped.
struct Late(Mutex<mpsc::Receiver<()>>);

impl ImageSource for Late {
    fn length(&self) -> u64 {
        LENGTH as u64
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if offset as usize + buffer.len() == LENGTH {
            let _ = self.0.lock().unwrap().recv();
        }
        Ok(buffer.fill(0))
    }
}

pub fn run(mut site: Site) {
    site.run("= HELIO_NODES ${@client}\n& node helio node --id 1 --data d1 --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M\n$ helio register gallery");
    let sender = Sender::connect(Options::new([site.address("client")]), "camera").unwrap();
    let mut expect = |count: u64| {
        site.run(&format!("$ helio status --json\n soon\n json {{\"nodes\": [{{\"intents\": {count}}}]}}"));
    };
    expect(0);
    let (hold, held) = mpsc::channel();
    let fingerprint = Fingerprint { length: LENGTH as u64, checksum: proto::checksum::crc64(&vec![0; LENGTH]) };
    let pending = sender.submit_known(Arc::new(Late(Mutex::new(held))), fingerprint, "late.png", &["gallery".to_owned()]);
    expect(1);
    drop(hold);
    pending.unwrap().wait().unwrap();
    expect(0);
}
