//! Reads whether an X.509 certificate may sign others (RFC 5280, 4.2.1.3 and 4.2.1.9).

use super::fields;
use yasna::Tag;

const VERSION_TAG: u8 = 0xa0;
/// The object identifier 2.5.29.19, in DER.
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x13];
/// The object identifier 2.5.29.15, in DER.
const KEY_USAGE: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x0f];
const KEY_CERT_SIGN: u8 = 0x04;

/// Whether a DER certificate may sign others. The result can also be `None` if the certificate is
/// malformed or does not say that it is a CA, which the caller treats as `false`.
pub(super) fn is_ca(certificate: &[u8]) -> Option<bool> {
    let body = fields(fields(certificate)?.first()?)?;
    if body.first()?.first() != Some(&VERSION_TAG) {
        // Version 1 has no extensions. OpenSSL takes such a certificate for a CA if it is a root.
        let [_serial, _algorithm, issuer, _validity, subject, ..] = body.as_slice() else {
            return None;
        };
        return Some(issuer == subject);
    }

    let list = yasna::parse_der(body.last()?, |reader| {
        reader.read_tagged(Tag::context(3), |list| list.read_der())
    });

    let mut has_ca_flag = false;
    let mut allows_signing = true;
    for extension in fields(&list.ok()?)? {
        let parts = fields(&extension)?;
        let value = yasna::parse_der(parts.last()?, |reader| reader.read_bytes()).ok()?;
        match parts.first()?.as_slice() {
            BASIC_CONSTRAINTS => {
                let constraints = fields(&value)?;
                has_ca_flag =
                    yasna::parse_ber(constraints.first()?, |flag| flag.read_bool()).ok()?;
            }
            KEY_USAGE => {
                let (bits, _) = yasna::parse_ber(&value, |usage| usage.read_bitvec_bytes()).ok()?;
                allows_signing = bits.first()? & KEY_CERT_SIGN != 0;
            }
            _ => {}
        }
    }
    Some(has_ca_flag && allows_signing)
}
