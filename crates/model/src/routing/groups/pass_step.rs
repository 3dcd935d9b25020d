//! The steps in which a message is passed on from member to member of a shared group.

use std::ops::Range;

use super::MemberSelector;
use crate::session_group::SessionGroup;

/// The position of a message in its search for a member that may receive it, see `shard/pass_over.rs`.
///
/// It travels as the token of [`MemberSelector::Sticky`], and comes back from the Raft log as the affinity of a queue item. The
/// Raft log takes that token modulo the number of its connected members, so consecutive steps reach all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PassStep(pub u32);

impl PassStep {
    /// The token of the first step, and the number of steps of the first round.
    const FIRST_TOKEN: u32 = 0xFFFF_E000;
    const COUNT: u32 = 4096;
    /// A group with more members gets a second round, with this many steps for its connected members and for its absent ones.
    /// Its tokens precede those of the first round.
    const LONG: u32 = 1 << 19;
    const END: u32 = Self::COUNT + 2 * Self::LONG;
    /// The steps of each round, for the members that a publisher may choose and for the absent ones in memory.
    pub const ROUNDS: [[Range<u32>; 2]; 2] = [
        [0..Self::FIRST_OF_ABSENT, Self::FIRST_OF_ABSENT..Self::FIRST_BY_LOG],
        [Self::COUNT..Self::COUNT + Self::LONG, Self::COUNT + Self::LONG..Self::END],
    ];
    /// From this step on, the absent members in memory are tried, which the first choice may have left out.
    const FIRST_OF_ABSENT: u32 = Self::COUNT / 2;
    /// Maximum number of new members that each session group tries. Each attempt writes the message again.
    pub const TRIES_MAX: u32 = 32;
    /// From this step on, each session group has [`PassStep::TRIES_MAX`] steps in which it chooses the members itself.
    const FIRST_BY_LOG: u32 = Self::COUNT - (SessionGroup::SUBGROUPS as u32 + 1) * Self::TRIES_MAX;

    /// True if absent members may be chosen in this step.
    pub fn includes_absent(self) -> bool {
        !Self::ROUNDS.iter().any(|[connected, _]| connected.contains(&self.0))
    }

    /// True if no search in a group of about this size has this step. The token of a publisher only looks like one then.
    pub fn is_far_beyond(self, members: u64) -> bool {
        u64::from(self.0.saturating_sub(Self::COUNT) % Self::LONG) > 2 * members + u64::from(Self::COUNT)
    }

    fn token(self) -> u32 {
        if self.0 < Self::COUNT { Self::FIRST_TOKEN + self.0 } else { Self::FIRST_TOKEN - Self::END + self.0 }
    }

    /// The first step in which a session group chooses, if that is not before this step. Otherwise this step, if it is one of
    /// that group.
    pub fn next_by_log(self, group: SessionGroup) -> Option<PassStep> {
        let first = Self::FIRST_BY_LOG + group.index() as u32 * Self::TRIES_MAX;
        (self.0 < first + Self::TRIES_MAX).then_some(PassStep(self.0.max(first)))
    }

    /// The number of earlier attempts of the session group that chooses in this step; `None` if a shard has chosen.
    pub fn attempt_of_log(self) -> Option<u32> {
        Some(self.0.checked_sub(Self::FIRST_BY_LOG).filter(|_| self.0 < Self::COUNT)? % Self::TRIES_MAX)
    }

    /// `index` is the position of the member among those of a peer. Returns `None` after the last step.
    pub fn to_selector(self, index: u32) -> Option<MemberSelector> {
        let token = || u64::from(index) << 32 | u64::from(self.token());
        (self.0 < Self::END).then(|| MemberSelector::Sticky(token()))
    }

    /// Returns the step and the index; `None` for the selector of a publisher.
    #[inline]
    pub fn from_selector(pick: MemberSelector) -> Option<(PassStep, u32)> {
        let MemberSelector::Sticky(token) = pick else { return None };
        let (step, index) = ((token as u32).wrapping_sub(Self::FIRST_TOKEN), (token >> 32) as u32);
        if step < Self::COUNT {
            return (index < Self::COUNT).then_some((PassStep(step), index));
        }
        let step = step.wrapping_add(Self::END);
        ((Self::COUNT..Self::END).contains(&step) && index < Self::LONG).then_some((PassStep(step), index))
    }

    /// The inverse of [`PassStep::from_affinity`].
    pub fn to_affinity(self) -> u32 {
        self.token() + 1
    }

    /// Returns the step at which a queue item has entered the Raft log, if it has been passed on.
    pub fn from_affinity(affinity: u32) -> Option<PassStep> {
        Some(Self::from_selector(MemberSelector::Sticky(affinity.checked_sub(1)?.into()))?.0)
    }

    /// The step that follows a denial at `step`, or the first denial.
    pub fn after(step: Option<PassStep>) -> PassStep {
        PassStep(step.map_or(0, |step| step.0 + 1))
    }
}
