//! The identity of a client, as a proxying node forwards it to the client's home.
//!
//! The identity travels in the `credentials` of the hello, and says whom the proxying node has authenticated. With
//! keys, the home trusts it only if the connection presents that node's certificate.
//!
//! ```text
//! "pass" | node, u64 little-endian | 0 anyone, 1 client, 2 administrator, 3 node | id of the key, 32 bytes
//! ```

use logic::io::events::Caller;
use proto::grants::KeyId;
use proto::ids::NodeId;

const MAGIC: &[u8; 4] = b"pass";

/// A member's statement of which client has connected to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedIdentity {
    pub(crate) node: NodeId,
    pub(crate) caller: Caller,
}

impl ForwardedIdentity {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, KeyId(key)) = match self.caller {
            Caller::Anyone => (0, KeyId([0; 32])),
            Caller::Client(key) => (1, key),
            Caller::Administrator(key) => (2, key),
            Caller::Node(key) => (3, key),
        };
        [&MAGIC[..], &self.node.0.to_le_bytes(), &[kind], &key].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<ForwardedIdentity> {
        let (node, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (kind, key) = rest.split_first()?;
        let key = KeyId(key.try_into().ok()?);
        let callers = [Caller::Anyone, Caller::Client(key), Caller::Administrator(key), Caller::Node(key)];
        Some(ForwardedIdentity { node: NodeId(u64::from_le_bytes(*node)), caller: *callers.get(usize::from(*kind))? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_identity_is_read_back_and_nothing_else_is_one() {
        let key = KeyId([7; 32]);
        for caller in [Caller::Anyone, Caller::Client(key), Caller::Administrator(key), Caller::Node(key)] {
            let forwarded = ForwardedIdentity { node: NodeId(3), caller };
            let mut bytes = forwarded.encode();
            assert_eq!(ForwardedIdentity::decode(&bytes), Some(forwarded));
            assert!((0..bytes.len()).all(|end| ForwardedIdentity::decode(&bytes[..end]).is_none()));
            assert_eq!(ForwardedIdentity::decode(&[&bytes[..], &[0]].concat()), None);
            bytes[12] = 4;
            assert_eq!(ForwardedIdentity::decode(&bytes), None);
        }
    }
}
