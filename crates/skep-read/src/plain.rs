//! Converts text files from other systems.

/// Converts text from PowerShell and Windows editors (UTF-16 with a byte order mark, UTF-8 with
/// one, and `\r\n`), and lines that end in `\r` or `\r\r\n`, to UTF-8 without a byte order mark and with `\n`. Other data is returned
/// unchanged.
///
/// ```
/// let script = "\u{feff}#!/bin/sh\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
/// assert_eq!(skep_read::plain(script), b"#!/bin/sh\n");
/// assert_eq!(skep_read::plain(b"A=1\rB=2\r".to_vec()), b"A=1\nB=2\n");
/// ```
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => std::str::from_utf8(rest).ok().map(str::to_owned),
        // Most files need no conversion, so avoid a copy.
        all if !all.contains(&b'\r') => None,
        all => std::str::from_utf8(all).ok().map(str::to_owned),
    };
    match text {
        Some(text) if !text.contains('\0') => unify_line_endings(&text).into_bytes(),
        _ => bytes,
    }
}

fn unify_line_endings(text: &str) -> String {
    let text = text.replace("\r\r\n", "\n").replace("\r\n", "\n");
    // Between other lines, a `\r` may be part of a value. A final `\n` is often added by a program.
    if text.trim_end_matches('\n').contains('\n') { text } else { text.replace('\r', "\n") }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn other_data_is_unchanged() {
        let elf = b"\x7fELF\x02\x01\x01\0\r\n".to_vec();
        let half = b"\xff\xfea".to_vec();
        let surrogate = b"\xff\xfe\x00\xd8".to_vec();
        let der = b"\x30\x82\r\n".to_vec();
        for bytes in [elf, half, surrogate, der] {
            assert_eq!(plain(bytes.clone()), bytes);
        }
    }

    proptest! {
        #[test]
        fn a_text_is_the_same_however_it_was_saved(text in "[a-z \u{e4}\u{20ac}\u{1f41d}\n]{0,40}") {
            let windows = text.replace('\n', "\r\n");
            let marked = format!("\u{feff}{windows}");
            let units: Vec<u16> = marked.encode_utf16().collect();
            for saved in [
                text.clone().into_bytes(),
                windows.into_bytes(),
                marked.into_bytes(),
                units.iter().copied().flat_map(u16::to_le_bytes).collect(),
                units.iter().copied().flat_map(u16::to_be_bytes).collect(),
            ] {
                prop_assert_eq!(plain(saved), text.as_bytes());
            }
        }
    }
}
