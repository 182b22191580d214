//! Maintains the kernel fence on a dedicated thread, because an nftables transaction blocks behind
//! others, such as a firewall reload.

use super::{
    address_thread::AddressRequest,
    kernel_thread::{Completion, Completions, start},
    mailbox::Mailbox,
};
use crate::guard::kernel_queue::KernelQueue;
use lvs_base::clock::BootInstant;
use lvs_kernel::{
    fence::{Closed, Packets},
    io::fence::Fence,
};
use lvs_model::VipName;
use std::{collections::BTreeMap, io, mem::take, net::IpAddr, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// Timeout for removing the fence.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// A pending fence change for one VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FenceOp {
    /// [`Fence::open`], followed by [`Fence::close`] if `closed` is set.
    Open {
        until: BootInstant,
        guarded_until: BootInstant,
        packets: Packets,
        closed: Option<Closed>,
    },
    Close(Closed),
    Forget,
}

/// Changes not yet applied. Only the newest per VIP and the newest renewal are kept, so this stays
/// bounded while the thread is blocked.
#[derive(Debug, Default)]
struct FenceOps {
    vips: BTreeMap<IpAddr, FenceOp>,
    renew: Option<BootInstant>,
    /// Groups waiting for [`FenceThread::hand_over`]. Each group has at most one request pending.
    handed_over: Vec<VipName>,
}

/// Work that the thread has not picked up yet.
#[derive(Debug, Default)]
struct Inbox {
    ops: Option<FenceOps>,
    /// Number of the newest change.
    change: u64,
    /// A request to remove the fence.
    end: Option<oneshot::Sender<()>>,
}

/// The event loop's handle to the fence thread.
pub struct FenceThread {
    inbox: Mailbox<Inbox>,
    /// Changes buffered until [`FenceThread::flush`].
    ops: FenceOps,
    /// True if some of them cannot wait for the next renewal.
    is_due: bool,
    change: u64,
}

impl FenceThread {
    /// Starts the thread. It unblocks requests in `addresses` that wait for a fence change.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(
        completions: Completions,
        addresses: Mailbox<KernelQueue<AddressRequest>>,
    ) -> io::Result<Self> {
        let inbox = Mailbox::<Inbox>::default();
        let ops = inbox.clone();
        start("guard-fence", completions, move |completions| run(&ops, completions, &addresses))?;
        Ok(Self { inbox, ops: FenceOps::default(), is_due: false, change: 0 })
    }

    /// Queues [`Fence::open`]. Returns the change number that the next [`FenceThread::flush`] will
    /// use.
    pub fn open(
        &mut self,
        vip: IpAddr,
        until: BootInstant,
        guarded_until: BootInstant,
        packets: Packets,
    ) -> u64 {
        self.ops.put(vip, FenceOp::Open { until, guarded_until, packets, closed: None });
        self.is_due = true;
        self.change + 1
    }

    /// Queues [`Fence::renew`].
    pub fn renew(&mut self, until: BootInstant) {
        self.ops.renew = Some(until);
        self.is_due = true;
    }

    /// Queues [`Fence::close`] for the next renewal or change. Until then the VIP is still fenced
    /// at lease expiry.
    pub fn close(&mut self, vip: IpAddr) {
        self.ops.put(vip, FenceOp::Close(Closed::All));
    }

    /// Stops this node from answering for a group's VIPs while still passing packets. Completes
    /// with `Closed`, or with a `Fence` error if the fence has just become unavailable.
    pub fn hand_over(&mut self, group: VipName, vips: impl Iterator<Item = IpAddr>) {
        vips.for_each(|vip| self.ops.put(vip, FenceOp::Close(Closed::Claims)));
        self.ops.handed_over.push(group);
        self.is_due = true;
    }

    /// Queues [`Fence::forget`].
    pub fn forget(&mut self, vip: IpAddr) {
        self.ops.put(vip, FenceOp::Forget);
        self.is_due = true;
    }

    /// Passes the buffered changes to the thread.
    pub fn flush(&mut self) {
        if take(&mut self.is_due) {
            self.change += 1;
            let new = take(&mut self.ops);
            let change = self.change;
            self.inbox.change(|inbox| {
                match &mut inbox.ops {
                    Some(ops) => ops.merge(new),
                    None => inbox.ops = Some(new),
                }
                inbox.change = change;
            });
        }
    }

    /// Removes the fence and waits for that. All VIPs must already be removed.
    pub async fn end(&mut self) {
        self.ops = FenceOps::default();
        self.is_due = false;
        let (end, ended) = oneshot::channel();
        self.inbox.change(|inbox| (inbox.ops, inbox.end) = (None, Some(end)));
        // If the thread is dead or blocked, the elements expire by themselves.
        let _ = timeout(END_TIMEOUT, ended).await;
    }
}

impl FenceOps {
    fn put(&mut self, vip: IpAddr, op: FenceOp) {
        match (op, self.vips.get_mut(&vip)) {
            (FenceOp::Close(now), Some(FenceOp::Open { closed, .. })) => *closed = Some(now),
            (FenceOp::Close(_), Some(FenceOp::Forget)) => {}
            (FenceOp::Open { .. } | FenceOp::Close(_) | FenceOp::Forget, _) => {
                self.vips.insert(vip, op);
            }
        }
    }

    /// Merges later changes into these.
    fn merge(&mut self, later: FenceOps) {
        later.vips.into_iter().for_each(|(vip, op)| self.put(vip, op));
        self.renew = later.renew.or(self.renew);
        self.handed_over.extend(later.handed_over);
    }

    /// Applies the changes and returns the groups waiting for them.
    fn apply(self, fence: &mut Fence) -> Vec<VipName> {
        for (vip, op) in self.vips {
            match op {
                FenceOp::Open { until, guarded_until, packets, closed } => {
                    fence.open(vip, until, guarded_until, packets);
                    closed.into_iter().for_each(|closed| fence.close(vip, closed));
                }
                FenceOp::Close(closed) => fence.close(vip, closed),
                FenceOp::Forget => fence.forget(vip),
            }
        }
        // Last, because this expiry also covers the VIPs just opened.
        self.renew.into_iter().for_each(|until| fence.renew(until));
        fence.sync();
        self.handed_over
    }
}

/// The thread's main loop.
fn run(
    inbox: &Mailbox<Inbox>,
    completions: &Completions,
    addresses: &Mailbox<KernelQueue<AddressRequest>>,
) {
    let mut fence = Fence::default();
    let mut last_error = None;
    let mut fallback = None;
    loop {
        let Inbox { ops, change, end } = inbox.wait(|Inbox { ops, change, end }| {
            (ops.is_some() || end.is_some()).then(|| Inbox {
                ops: ops.take(),
                change: *change,
                end: end.take(),
            })
        });
        if let Some(end) = end {
            fence.remove();
            let _ = end.send(());
        }
        let handed_over = ops.map_or_default(|ops| ops.apply(&mut fence));
        if fence.failure() != last_error.as_deref() {
            last_error = fence.failure().map(str::to_owned);
            completions.send(Completion::Fence(last_error.clone()));
        }
        if fence.fallback() != fallback.as_deref() {
            fallback = fence.fallback().map(str::to_owned);
            completions.send(Completion::FenceFallback(fallback.clone()));
        }
        if last_error.is_none() {
            handed_over.into_iter().for_each(|group| completions.send(Completion::Closed(group)));
        }
        // Installations proceed even if the fence is unavailable.
        addresses.change_if(|queue| queue.fence_applied(change));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_pending_change_wins() {
        let at = |ms| BootInstant::from_boot(Duration::from_millis(ms));
        let open = |until, closed| {
            let until = at(until);
            FenceOp::Open { until, guarded_until: at(3000), packets: Packets::Stop, closed }
        };
        let [one, two] = [10, 11].map(|last| IpAddr::from([192, 0, 2, last]));
        let ops = |one_is, two_is, renew: Option<u64>| {
            let vips = [(one, one_is), (two, two_is)].into();
            FenceOps { vips, renew: renew.map(at), handed_over: Vec::new() }
        };
        let all = Some(Closed::All);
        let mut waiting = ops(open(300, None), open(300, None), Some(300));
        waiting.merge(ops(FenceOp::Close(Closed::All), FenceOp::Forget, Some(375)));
        assert_eq!(
            (&waiting.vips, waiting.renew),
            (&[(one, open(300, all)), (two, FenceOp::Forget)].into(), Some(at(375)))
        );
        waiting.merge(ops(open(500, None), FenceOp::Close(Closed::All), None));
        assert_eq!(
            (&waiting.vips, waiting.renew),
            (&[(one, open(500, None)), (two, FenceOp::Forget)].into(), Some(at(375)))
        );
    }

    #[test]
    fn removal_upgrades_handover_to_full_close() {
        let vip = IpAddr::from([192, 0, 2, 10]);
        let close = |closed| FenceOps {
            vips: [(vip, FenceOp::Close(closed))].into(),
            ..FenceOps::default()
        };
        let mut waiting =
            FenceOps { handed_over: vec!["web".parse().unwrap()], ..close(Closed::Claims) };
        waiting.merge(close(Closed::All));
        assert_eq!(
            (waiting.vips[&vip], waiting.handed_over.len()),
            (FenceOp::Close(Closed::All), 1)
        );
    }
}
