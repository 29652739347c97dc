//! The forms in which Redis packs the elements of small collections into one string: listpack, ziplist,
//! zipmap and intset.
//!
//! Known limitation: the sizes of previous elements, which allow reading from the end, are not checked.

use std::borrow::Cow;

use super::listpack_form::{ListpackForm, is_ambiguous};

/// An element of a packed collection.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Element<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl<'a> Element<'a> {
    /// The text of the element.
    pub(super) fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Element::Bytes(bytes) => Cow::Borrowed(bytes),
            Element::Integer(number) => Cow::Owned(number.to_string().into_bytes()),
        }
    }
}

/// How the elements are packed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    /// A listpack in this form, or in either one.
    Listpack(Option<ListpackForm>),
    Ziplist,
    Zipmap,
    /// Integers with this number of bytes.
    Intset(usize),
}

/// The elements of a packed collection that were not read yet.
#[derive(Clone, Debug)]
pub(super) struct Packed<'a> {
    form: Form,
    rest: &'a [u8],
    /// The number of elements that must follow. `None` if the collection does not contain it.
    remaining: Option<usize>,
    /// Whether the next element of a zipmap is a value.
    is_value: bool,
}

/// The last byte of all forms except for intsets.
const END: u8 = 0xFF;

/// The count of a listpack or ziplist that has this many elements or more.
const COUNT_UNKNOWN: u16 = u16::MAX;

/// Removes the next bytes from the input.
fn split<'a>(input: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = input.split_at_checked(count)?;
    *input = rest;
    Some(taken)
}

fn array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    split(input, N)?.try_into().ok()
}

/// Reads a size or a count of four bytes, little-endian.
fn size(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(array(input)?)).ok()
}

impl<'a> Packed<'a> {
    /// Reads the head of a listpack, ziplist or zipmap. `None` if it is not valid.
    pub(super) fn open(form: Form, bytes: &'a [u8]) -> Option<Packed<'a>> {
        let mut rest = bytes;
        let count = match form {
            Form::Zipmap => {
                split(&mut rest, 1)?;
                COUNT_UNKNOWN
            }
            _ => {
                let total = size(&mut rest)?;
                if form == Form::Ziplist {
                    // The offset of the last entry.
                    split(&mut rest, 4)?;
                }
                if total != bytes.len() {
                    return None;
                }
                u16::from_le_bytes(array(&mut rest)?)
            }
        };
        let remaining = (count != COUNT_UNKNOWN).then_some(count.into());
        let rest = rest.strip_suffix(&[END])?;
        Some(Packed { form, rest, remaining, is_value: false })
    }

    /// Reads the head of a set of integers. `None` if it is not valid.
    pub(super) fn open_intset(mut rest: &'a [u8]) -> Option<Packed<'a>> {
        let (width, count) = (size(&mut rest)?, size(&mut rest)?);
        let is_valid = matches!(width, 2 | 4 | 8) && count.checked_mul(width) == Some(rest.len());
        is_valid.then_some(Packed {
            form: Form::Intset(width),
            rest,
            remaining: Some(count),
            is_value: false,
        })
    }

    /// The next element. `Ok(None)` at the end.
    ///
    /// # Errors
    ///
    /// If the collection is damaged.
    pub(super) fn next(&mut self) -> Result<Option<Element<'a>>, Damaged> {
        if self.rest.is_empty() {
            let is_complete = self.remaining.is_none_or(|remaining| remaining == 0) && !self.is_value;
            return if is_complete { Ok(None) } else { Err(Damaged) };
        }
        if let Some(remaining) = &mut self.remaining {
            *remaining = remaining.checked_sub(1).ok_or(Damaged)?;
        }
        let element = match self.form {
            Form::Listpack(form) => listpack_element(&mut self.rest, form),
            Form::Ziplist => ziplist_element(&mut self.rest),
            Form::Zipmap => {
                self.is_value = !self.is_value;
                zipmap_element(&mut self.rest, !self.is_value)
            }
            Form::Intset(width) => integer(&mut self.rest, width),
        };
        element.map(Some).ok_or(Damaged)
    }

    /// The next element, which must exist.
    ///
    /// # Errors
    ///
    /// If there is none, or if the collection is damaged.
    pub(super) fn expect(&mut self) -> Result<Element<'a>, Damaged> {
        self.next()?.ok_or(Damaged)
    }
}

/// A packed collection is not valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Damaged;

/// A signed integer of up to eight bytes, little-endian.
fn integer<'a>(input: &mut &'a [u8], width: usize) -> Option<Element<'a>> {
    let mut bytes = [0; 8];
    // Shifting the number from the highest bytes down extends its sign.
    bytes[8 - width..].copy_from_slice(split(input, width)?);
    Some(Element::Integer(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
}

fn listpack_element<'a>(input: &mut &'a [u8], form: Option<ListpackForm>) -> Option<Element<'a>> {
    let before = input.len();
    let first = split(input, 1)?[0];
    let element = match first {
        0..0x80 => Element::Integer(first.into()),
        0x80..0xC0 => Element::Bytes(split(input, usize::from(first & 0x3F))?),
        0xC0..0xE0 => {
            let number = i64::from(first & 0x1F) << 8 | i64::from(split(input, 1)?[0]);
            // The number has 13 bits, the first of which is the sign.
            Element::Integer(number << 51 >> 51)
        }
        0xE0..0xF0 => {
            let size = usize::from(first & 0x0F) << 8 | usize::from(split(input, 1)?[0]);
            Element::Bytes(split(input, size)?)
        }
        0xF0 => {
            let size = size(input)?;
            Element::Bytes(split(input, size)?)
        }
        0xF1 => integer(input, 2)?,
        0xF2 => integer(input, 3)?,
        0xF3 => integer(input, 4)?,
        0xF4 => integer(input, 8)?,
        _ => return None,
    };

    // The size of the element follows, for reading from the end. Only the padding can begin it with 0.
    let size = before - input.len();
    let is_padded = is_ambiguous(size) && input.first() == Some(&0);
    let found = if is_padded { ListpackForm::Padded } else { ListpackForm::Shortest };
    split(input, form.unwrap_or(found).trailing_bytes(size))?;
    Some(element)
}

fn ziplist_element<'a>(input: &mut &'a [u8]) -> Option<Element<'a>> {
    // The size of the previous element.
    if split(input, 1)?[0] == 0xFE {
        split(input, 4)?;
    }
    let first = split(input, 1)?[0];
    let size = match first {
        0..0x40 => first.into(),
        0x40..0x80 => usize::from(first & 0x3F) << 8 | usize::from(split(input, 1)?[0]),
        0x80 => usize::try_from(u32::from_be_bytes(array(input)?)).ok()?,
        0xC0 => return integer(input, 2),
        0xD0 => return integer(input, 4),
        0xE0 => return integer(input, 8),
        0xF0 => return integer(input, 3),
        0xFE => return integer(input, 1),
        0xF1..0xFE => return Some(Element::Integer(i64::from(first & 0x0F) - 1)),
        _ => return None,
    };
    Some(Element::Bytes(split(input, size)?))
}

/// Reads a field or a value of a zipmap. A value can be followed by unused bytes, whose number precedes it.
fn zipmap_element<'a>(input: &mut &'a [u8], is_value: bool) -> Option<Element<'a>> {
    let length = match split(input, 1)?[0] {
        0xFE => size(input)?,
        0xFF => return None,
        length => length.into(),
    };
    let unused = if is_value { split(input, 1)?[0] } else { 0 };
    let element = split(input, length)?;
    split(input, unused.into())?;
    Some(Element::Bytes(element))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elements(mut packed: Packed<'_>) -> Result<Vec<String>, Damaged> {
        let mut found = Vec::new();
        while let Some(element) = packed.next()? {
            found.push(String::from_utf8_lossy(&element.bytes()).into_owned());
        }
        Ok(found)
    }

    /// An intset, a zipmap with unused bytes, a ziplist and a listpack with integers of all sizes.
    #[test]
    fn packed_elements_are_read() {
        let intset = b"\x02\0\0\0\x02\0\0\0\xFF\xFF\x07\0";
        let read = |packed: Option<Packed<'_>>| elements(packed.expect("a valid head"));
        assert_eq!(read(Packed::open_intset(intset)), Ok(vec!["-1".to_owned(), "7".to_owned()]));
        assert!(Packed::open_intset(&intset[..11]).is_none());
        let zipmap = b"\x01\x01a\x02\x03xy___\xFF";
        assert_eq!(read(Packed::open(Form::Zipmap, zipmap)), Ok(vec!["a".to_owned(), "xy".to_owned()]));
        let ziplist = b"\x15\0\0\0\x0F\0\0\0\x04\0\0\x01z\x03\xF1\x02\xFE\x80\x03\xF0\xFF\xFF\xFF\xFF";
        let ziplist = [&[u8::try_from(ziplist.len()).expect("short")][..], &ziplist[1..]].concat();
        let expected = ["z", "0", "-128", "-1"].map(str::to_owned).to_vec();
        assert_eq!(read(Packed::open(Form::Ziplist, &ziplist)), Ok(expected));
        let listpack = b"\x18\0\0\0\x05\0\x7F\x01\xDF\xFF\x02\x82ab\x03\xF2\0\0\x80\x04\xF1\x00\x01\x03\xFF";
        let listpack = [&[u8::try_from(listpack.len()).expect("short")][..], &listpack[1..]].concat();
        let expected = ["127", "-1", "ab", "-8388608", "256"].map(str::to_owned).to_vec();
        assert_eq!(read(Packed::open(Form::Listpack(None), &listpack)), Ok(expected));
        let mut wrong_count = listpack.clone();
        wrong_count[4] = 4;
        assert_eq!(read(Packed::open(Form::Listpack(None), &wrong_count)), Err(Damaged));
    }
}
