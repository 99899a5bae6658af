//! Computes the twin of a certificate, which exists because ECDSA signatures are malleable.
//!
//! If (r, s) is an ECDSA signature, so is (r, n - s), where n is the order of the curve. So a certificate has a twin
//! that is just as valid, with another hash. The cluster knows certificates by their hash, so a revocation must name
//! both.
//!
//! ```text
//! SEQUENCE { SEQUENCE signed part, SEQUENCE algorithm, BIT STRING { 0, SEQUENCE { INTEGER r, INTEGER s } } }   in DER
//! ```

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;
/// The order of P-256, with which authorities sign: its high and its low half.
const ORDER: (u128, u128) = (0xffff_ffff_0000_0000_ffff_ffff_ffff_ffff, 0xbce6_faad_a717_9e84_f3b9_cac2_fc63_2551);

/// The twin of a certificate; `None` if it is not signed as `helio keys` does it.
pub fn twin_of(certificate: &[u8]) -> Option<Vec<u8>> {
    let (parts, _) = take(SEQUENCE, certificate)?;
    let (_, rest) = take(SEQUENCE, parts)?;
    let (_, rest) = take(SEQUENCE, rest)?;
    let (bits, _) = take(BIT_STRING, rest)?;
    let (numbers, _) = take(SEQUENCE, bits.strip_prefix(&[0])?)?;
    let (r, after) = take(INTEGER, numbers)?;
    let (s, _) = take(INTEGER, after)?;
    let signature = put(SEQUENCE, &[put(INTEGER, r), put(INTEGER, &negated(s)?)].concat());
    let bits = put(BIT_STRING, &[&[0], &signature[..]].concat());
    Some(put(SEQUENCE, &[&parts[..parts.len() - rest.len()], &bits].concat()))
}

/// n - s, both as the content of an INTEGER.
fn negated(s: &[u8]) -> Option<Vec<u8>> {
    let s = s.strip_prefix(&[0]).unwrap_or(s);
    let mut wide = [0; 32];
    wide[32_usize.checked_sub(s.len())?..].copy_from_slice(s);
    let high = u128::from_be_bytes(*wide.first_chunk()?);
    let low = u128::from_be_bytes(*wide.last_chunk()?);
    let (low, borrows) = ORDER.1.overflowing_sub(low);
    let high = ORDER.0.checked_sub(high)?.checked_sub(borrows.into())?;
    let wide = [&[0][..], &high.to_be_bytes(), &low.to_be_bytes()].concat();
    // A zero stays in front only where the number would look negative without it.
    let first = wide.iter().position(|&byte| byte != 0)?;
    Some(wide[first - usize::from(wide[first] >= 0x80)..].to_vec())
}

/// The content of the first value, which must have this tag, and what follows it.
fn take(tag: u8, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match bytes.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (u16::from(*length), rest),
        [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
        _ => return None,
    };
    rest.split_at_checked(length.into())
}

fn put(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[length.iter().position(|&byte| byte != 0).unwrap_or(length.len() - 1)..];
    let long = [0x80 | length.len() as u8];
    [&[tag][..], if content.len() < 0x80 { &[][..] } else { &long }, length, content].concat()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use heliograph::Credentials;

    use super::twin_of;
    use crate::keys::authority::KeyFolder;

    #[test]
    fn twin_is_another_valid_certificate() {
        let path = tempfile::tempdir().unwrap();
        let folder = KeyFolder::create(path.path()).unwrap();
        // The numbers of a signature have several lengths.
        for _ in 0..32 {
            let text = std::fs::read_to_string(folder.make_administrator(1).unwrap()).unwrap();
            let certificate = Credentials::parse(&text).unwrap().certificate().unwrap().to_vec();
            let twin = twin_of(&certificate).unwrap();
            assert_ne!(twin, certificate);
            assert_eq!(twin_of(&twin).unwrap(), certificate);
            let rest = &text[text.find("-----BEGIN PRIVATE").unwrap()..];
            let other = Credentials::parse(&(pem::encode(&pem::Pem::new("CERTIFICATE", twin)) + rest)).unwrap();
            assert_eq!(other.certificate_problem(), None);
            assert!((0..certificate.len()).all(|length| twin_of(&certificate[..length]).is_none()));
        }
    }
}
