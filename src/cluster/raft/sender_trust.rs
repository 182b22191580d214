//! Decides whose Raft messages are accepted.

/// This node's knowledge of a Raft message's sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RaftSender {
    /// It is a director, or the data is from a level at which any voter could lead.
    pub may_lead: bool,
    /// It is a voter in the newest membership of this node's log.
    pub votes: bool,
    /// It is this node's leader in the message's term. A leader that demotes itself leads until
    /// that is committed.
    pub is_current_leader: bool,
    /// Its term is so far ahead that only `lvs-agent recover` can have produced it.
    pub has_recovered: bool,
}

impl RaftSender {
    /// True if the message may be passed to openraft. `leaderless` means that this node has had no
    /// leader contact for an election timeout and has no quorum of its own.
    ///
    /// openraft accepts any message, and one with a higher term makes its sender the leader. So
    /// only nodes that may lead are accepted. A node whose log is behind does not know all voters,
    /// but needs no others while it has a leader. A director that has recovered the cluster
    /// overrides any remaining leader.
    pub fn is_accepted(self, leaderless: bool) -> bool {
        self.may_lead && (self.votes || self.is_current_leader || self.has_recovered || leaderless)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn director_without_a_vote_is_accepted_only_without_a_leader() {
        let director = RaftSender { may_lead: true, ..RaftSender::default() };
        assert!(director.is_accepted(true) && !director.is_accepted(false));
        for sender in [
            RaftSender { votes: true, ..director },
            RaftSender { is_current_leader: true, ..director },
            RaftSender { has_recovered: true, ..director },
        ] {
            assert!(sender.is_accepted(false), "{sender:?}");
            assert!(!RaftSender { may_lead: false, ..sender }.is_accepted(true), "{sender:?}");
        }
    }
}
