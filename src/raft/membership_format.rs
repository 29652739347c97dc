//! How a membership is stored and sent: as the list of its members.
//!
//! The note of the membership follows that of the first member, after a separator. So releases that know no
//! such note can still read the log, and report that they do not support its cluster version.

use serde::{Deserialize, Serialize};

use super::membership::{Member, Membership};

const SEPARATOR: &str = "\0membership\0";

/// A membership in that form.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredMembership {
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    members: Vec<Member>,
}

impl From<Membership> for StoredMembership {
    fn from(Membership { mut members, note }: Membership) -> StoredMembership {
        if let Some(first) = members.first_mut().filter(|_| !note.is_empty()) {
            first.note = format!("{}{SEPARATOR}{note}", first.note).into();
        }
        StoredMembership { members }
    }
}

impl From<StoredMembership> for Membership {
    fn from(StoredMembership { mut members }: StoredMembership) -> Membership {
        let mut note = Default::default();
        // An earlier release may have added a member before the one with the note.
        for member in members.iter_mut().rev() {
            if let Some((own, common)) = member.note.rsplit_once(SEPARATOR) {
                (member.note, note) = (own.into(), common.into());
            }
        }
        Membership { members, note }
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;

    use super::super::types::NodeId;
    use super::*;

    #[test]
    fn a_membership_is_stored_as_a_list_of_members_also_with_a_note() {
        let plain = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        assert_eq!(codec::encode(&plain), codec::encode(&plain.members));
        let with_note = plain.with_note("text");
        let bytes = codec::encode(&with_note);
        assert_eq!(codec::decode::<Vec<Member>>(&bytes).unwrap().len(), 2);
        assert_eq!(codec::decode::<Membership>(&bytes).unwrap(), with_note);
    }
}
