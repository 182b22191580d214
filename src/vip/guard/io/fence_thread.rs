//! Maintains the kernel fence on a dedicated thread, because an nftables transaction blocks behind
//! others, such as a firewall reload.

use super::{
    address_thread::Request,
    kernel_thread::{Answers, Done, start},
    mailbox::Mailbox,
};
use lvs_base::clock::BootInstant;
use crate::guard::kernel_queue::KernelQueue;
use lvs_dataplane::kernel::{fence::{Closed, Packets}, io::fence::Fence};
use lvs_model::VipName;
use std::{collections::BTreeMap, io, mem::take, net::IpAddr, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// Timeout for removing the fence.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// A pending fence change for one VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    /// [`Fence::open`], followed by [`Fence::close`] if `closed` is set.
    Open { until: BootInstant, guarded_until: BootInstant, packets: Packets, closed: Option<Closed> },
    Close(Closed),
    Forget,
}

/// Changes not yet applied. Only the newest per VIP and the newest renewal are kept, so this stays
/// bounded while the thread is blocked.
#[derive(Debug, Default)]
struct Orders {
    vips: BTreeMap<IpAddr, Order>,
    renew: Option<BootInstant>,
    /// Groups waiting for [`FenceThread::hand_over`]. Each group has at most one request pending.
    handed_over: Vec<VipName>,
}

/// Work that the thread has not picked up yet.
#[derive(Debug, Default)]
struct Inbox {
    orders: Option<Orders>,
    /// Number of the newest change.
    change: u64,
    /// A request to remove the fence.
    end: Option<oneshot::Sender<()>>,
}

/// The event loop's handle to the fence thread.
pub struct FenceThread {
    inbox: Mailbox<Inbox>,
    /// Changes buffered until [`FenceThread::flush`].
    orders: Orders,
    /// True if some of them cannot wait for the next renewal.
    is_due: bool,
    change: u64,
}

impl FenceThread {
    /// Starts the thread. It unblocks requests in `addresses` that wait for a fence change.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(answers: Answers, addresses: Mailbox<KernelQueue<Request>>) -> io::Result<Self> {
        let inbox = Mailbox::<Inbox>::default();
        let orders = inbox.clone();
        start("guard-fence", answers, move |answers| keep(&orders, answers, &addresses))?;
        Ok(Self { inbox, orders: Orders::default(), is_due: false, change: 0 })
    }

    /// Queues [`Fence::open`]. Returns the change number that the next [`FenceThread::flush`] will
    /// use.
    pub fn open(&mut self, vip: IpAddr, until: BootInstant, guarded_until: BootInstant, packets: Packets) -> u64 {
        self.orders.put(vip, Order::Open { until, guarded_until, packets, closed: None });
        self.is_due = true;
        self.change + 1
    }

    /// Queues [`Fence::renew`].
    pub fn renew(&mut self, until: BootInstant) {
        self.orders.renew = Some(until);
        self.is_due = true;
    }

    /// Queues [`Fence::close`] for the next renewal or change. Until then the VIP is still fenced
    /// at lease expiry.
    pub fn close(&mut self, vip: IpAddr) {
        self.orders.put(vip, Order::Close(Closed::All));
    }

    /// Stops this node from answering for a group's VIPs while still passing packets. Completes
    /// with `Closed`, or with a `Fence` error if the fence has just become unavailable.
    pub fn hand_over(&mut self, group: VipName, vips: impl Iterator<Item = IpAddr>) {
        vips.for_each(|vip| self.orders.put(vip, Order::Close(Closed::Claims)));
        self.orders.handed_over.push(group);
        self.is_due = true;
    }

    /// Queues [`Fence::forget`].
    pub fn forget(&mut self, vip: IpAddr) {
        self.orders.put(vip, Order::Forget);
        self.is_due = true;
    }

    /// Passes the buffered changes to the thread.
    pub fn settle(&mut self) {
        if take(&mut self.is_due) {
            self.change += 1;
            let (new, change) = (take(&mut self.orders), self.change);
            self.inbox.change(|inbox| {
                match &mut inbox.orders {
                    Some(orders) => orders.follow(new),
                    None => inbox.orders = Some(new),
                }
                inbox.change = change;
            });
        }
    }

    /// Removes the fence and waits for that. All VIPs must already be removed.
    pub async fn end(&mut self) {
        (self.orders, self.is_due) = (Orders::default(), false);
        let (end, ended) = oneshot::channel();
        self.inbox.change(|inbox| (inbox.orders, inbox.end) = (None, Some(end)));
        // If the thread is dead or blocked, the elements expire by themselves.
        let _ = timeout(LONGEST_WAIT, ended).await;
    }
}

impl Orders {
    fn put(&mut self, vip: IpAddr, order: Order) {
        match (order, self.vips.get_mut(&vip)) {
            (Order::Close(now), Some(Order::Open { closed, .. })) => *closed = Some(now),
            (Order::Close(_), Some(Order::Forget)) => {}
            (Order::Open { .. } | Order::Close(_) | Order::Forget, _) => drop(self.vips.insert(vip, order)),
        }
    }

    /// Merges later changes into these.
    fn follow(&mut self, later: Orders) {
        later.vips.into_iter().for_each(|(vip, order)| self.put(vip, order));
        self.renew = later.renew.or(self.renew);
        self.handed_over.extend(later.handed_over);
    }

    /// Applies the changes and returns the groups waiting for them.
    fn tell(self, fence: &mut Fence) -> Vec<VipName> {
        for (vip, order) in self.vips {
            match order {
                Order::Open { until, guarded_until, packets, closed } => {
                    fence.open(vip, until, guarded_until, packets);
                    closed.into_iter().for_each(|closed| fence.close(vip, closed));
                }
                Order::Close(closed) => fence.close(vip, closed),
                Order::Forget => fence.forget(vip),
            }
        }
        // Last, because this expiry also covers the VIPs just opened.
        self.renew.into_iter().for_each(|until| fence.renew(until));
        fence.settle();
        self.handed_over
    }
}

/// The thread's main loop.
fn keep(inbox: &Mailbox<Inbox>, answers: &Answers, addresses: &Mailbox<KernelQueue<Request>>) {
    let mut fence = Fence::default();
    let (mut told, mut fallback) = (None, None);
    loop {
        let Inbox { orders, change, end } = inbox.wait(|Inbox { orders, change, end }| {
            (orders.is_some() || end.is_some()).then(|| Inbox { orders: orders.take(), change: *change, end: end.take() })
        });
        if let Some(end) = end {
            fence.end();
            let _ = end.send(());
        }
        let handed_over = orders.map(|orders| orders.tell(&mut fence)).unwrap_or_default();
        if fence.trouble() != told.as_deref() {
            told = fence.trouble().map(str::to_owned);
            answers.give(Done::Fence(told.clone()));
        }
        if fence.fallback() != fallback.as_deref() {
            fallback = fence.fallback().map(str::to_owned);
            answers.give(Done::FenceFallback(fallback.clone()));
        }
        if told.is_none() {
            handed_over.into_iter().for_each(|group| answers.give(Done::Closed(group)));
        }
        // Installations proceed even if the fence is unavailable.
        addresses.change_if(|queue| queue.fence_is(change));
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
            Order::Open { until, guarded_until: at(3000), packets: Packets::Stop, closed }
        };
        let [one, two] = [10, 11].map(|last| IpAddr::from([192, 0, 2, last]));
        let orders = |one_is, two_is, renew: Option<u64>| {
            let vips = [(one, one_is), (two, two_is)].into();
            Orders { vips, renew: renew.map(at), handed_over: Vec::new() }
        };
        let all = Some(Closed::All);
        let mut waiting = orders(open(300, None), open(300, None), Some(300));
        waiting.follow(orders(Order::Close(Closed::All), Order::Forget, Some(375)));
        assert_eq!((&waiting.vips, waiting.renew), (&[(one, open(300, all)), (two, Order::Forget)].into(), Some(at(375))));
        waiting.follow(orders(open(500, None), Order::Close(Closed::All), None));
        assert_eq!((&waiting.vips, waiting.renew), (&[(one, open(500, None)), (two, Order::Forget)].into(), Some(at(375))));
    }

    #[test]
    fn removal_upgrades_handover_to_full_close() {
        let vip = IpAddr::from([192, 0, 2, 10]);
        let close = |closed| Orders { vips: [(vip, Order::Close(closed))].into(), ..Orders::default() };
        let mut waiting = Orders { handed_over: vec!["web".parse().unwrap()], ..close(Closed::Claims) };
        waiting.follow(close(Closed::All));
        assert_eq!((waiting.vips[&vip], waiting.handed_over.len()), (Order::Close(Closed::All), 1));
    }
}
