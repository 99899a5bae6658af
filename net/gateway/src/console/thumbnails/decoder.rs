//! Runs the child process that decodes one image. If that crashes or hangs, the gateway and its node go on.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};

use axum::body::Bytes;
use axum::http::StatusCode;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

use crate::shared::limits::{DECODE_TIMEOUT, THUMBNAIL_BYTES_MAX};
use crate::shared::problem::Problem;
use crate::shared::reader::ImageReader;

/// The exit code of a Rust program that has panicked.
const PANIC: i32 = 101;
const TOO_HARD: &str = "decoding it takes too much memory or time, or it is damaged";

/// A thumbnail, or why the image can have none.
pub type Decoded = Result<Bytes, String>;

/// A program that makes thumbnails. It gets the pixels of the longer side as its last argument, and the image as its input. It writes
/// a JPEG and succeeds, or writes a reason and ends with `ThumbnailDecoder::REFUSAL`. It must bound its own memory and processor time.
#[derive(Clone, Debug)]
pub struct ThumbnailDecoder {
    /// The path of the executable.
    pub program: PathBuf,
    /// The arguments before the size.
    pub arguments: Vec<String>,
    /// The process's whole environment.
    pub environment: Vec<(String, String)>,
}

impl ThumbnailDecoder {
    /// The exit code for an image that can have no thumbnail.
    pub const REFUSAL: i32 = 65;
    /// The most bytes that the program may write.
    pub const OUTPUT_BYTES_MAX: u64 = THUMBNAIL_BYTES_MAX;

    /// Decodes one image. The outer error may be temporary, so it must not be cached. Dropping the future kills the
    /// process.
    pub(super) async fn run(&self, reader: ImageReader, side: u32) -> Result<Decoded, Problem> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).arg(side.to_string()).env_clear().envs(self.environment.iter().cloned());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut child = command.spawn().map_err(unavailable)?;
        let input = child.stdin.take().expect("it is piped");
        let both = async { tokio::try_join!(feed(reader, input), collect(&mut child)) };
        let ((), (status, output)) =
            timeout(DECODE_TIMEOUT, both).await.map_err(|_| unavailable("it is too slow"))??;
        match (status.code(), status.signal().and_then(Signal::from_named_raw)) {
            (Some(0), _) => Ok(Ok(output.into_boxed_slice().into())),
            (Some(ThumbnailDecoder::REFUSAL), _) => Ok(Err(String::from_utf8_lossy(&output).trim().to_owned())),
            (Some(PANIC), _) | (_, Some(Signal::XCPU | Signal::PIPE)) => Ok(Err(TOO_HARD.to_owned())),
            // The image is the likely cause, but the machine may have been short of memory.
            (_, Some(Signal::ABORT | Signal::SEGV)) => Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, TOO_HARD)),
            _ => Err(unavailable(format!("it ended with {status}"))),
        }
    }
}

async fn feed(mut reader: ImageReader, mut input: ChildStdin) -> Result<(), Problem> {
    while let Some(piece) = reader.next().await? {
        // The decoder has closed its input, and needs no more.
        if input.write_all(&piece).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// A process that writes too much finds its output closed, and fails.
async fn collect(child: &mut Child) -> Result<(ExitStatus, Vec<u8>), Problem> {
    let pipe = child.stdout.take().expect("it is piped");
    let mut output = Vec::new();
    let ended: io::Result<ExitStatus> = async {
        pipe.take(THUMBNAIL_BYTES_MAX).read_to_end(&mut output).await?;
        child.wait().await
    }
    .await;
    Ok((ended.map_err(unavailable)?, output))
}

fn unavailable(error: impl std::fmt::Display) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("the decoder of thumbnails failed: {error}; try again"))
}
