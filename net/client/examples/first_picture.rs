//! Sends a picture and receives it. The README shows this program.

use std::path::Path;
use std::time::Duration;

use heliograph::{Client, DirectoryInbox, Image, Options, Sender};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = Options::new(["127.0.0.1:7400"]);
    Client::new(options.clone())?.register("gallery")?;

    let sender = Sender::connect(options.clone(), "camera")?;
    let receipt = sender.send(Image::open("photo.jpg")?.to(["gallery"]))?;
    println!("accepted: image {}", receipt.image);

    let mut inbox = DirectoryInbox::open(options, "gallery", Path::new("received"))?;
    while let Some(file) = inbox.receive(Duration::from_secs(1))? {
        println!("received: {}", file.path.display());
    }
    inbox.flush(Duration::from_secs(10))?;
    Ok(())
}
