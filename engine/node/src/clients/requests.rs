//! Single requests that this node sends as a client of another node.

use transport::{FrameReader, FreshBuffers, ReadError, TcpConnection};

use proto::client::{ClientReply, ClientRequest};
use proto::codec::{Encoder, decode_client_reply, encode_client_request};

/// Writes a request without a body.
pub(crate) async fn write(connection: &TcpConnection, request: &ClientRequest) -> Result<(), ReadError> {
    let mut bytes = Vec::new();
    encode_client_request(&mut Encoder::new(), request, 0, &mut bytes);
    Ok(connection.write_first(&bytes).await?)
}

/// Writes a request, and reads the next reply. The caller limits the time.
pub(crate) async fn ask(
    connection: &TcpConnection,
    reader: &mut FrameReader,
    request: &ClientRequest,
) -> Result<ClientReply, ReadError> {
    write(connection, request).await?;
    let frame = reader.next(&FreshBuffers).await?;
    Ok(decode_client_reply(&frame.header, frame.meta)?)
}
