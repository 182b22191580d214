//! Keeps the kernel's fence by a thread of its own, since a transaction of nftables waits for those of others, for example while a firewall is loaded.

use super::{
    address_thread::Request,
    kernel_thread::{Answers, Done, start},
    mailbox::Mailbox,
};
use crate::{
    clock::BootInstant,
    guard::kernel_queue::KernelQueue,
    kernel::{
        fence::{Closed, Packets},
        io::fence::Fence,
    },
    model::VipName,
};
use std::{collections::BTreeMap, io, mem::take, net::IpAddr, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// The guard does not wait longer than this for the fence to be taken away.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// What the fence is to be told of a VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    /// See [`Fence::open`]; and [`Fence::close`] after it, if it is `closed`.
    Open { until: BootInstant, guarded_until: BootInstant, packets: Packets, closed: Option<Closed> },
    /// See [`Fence::close`].
    Close(Closed),
    /// See [`Fence::forget`].
    Forget,
}

/// What the kernel has not been told yet: the newest of each VIP and of the leases, so that it does not grow while the kernel keeps the thread waiting.
#[derive(Debug, Default)]
struct Orders {
    vips: BTreeMap<IpAddr, Order>,
    /// See [`Fence::renew`].
    renew: Option<BootInstant>,
    /// See [`FenceThread::hand_over`]: who waits for that. A group waits for one thing at a time.
    handed_over: Vec<VipName>,
}

/// What the thread has not taken yet.
#[derive(Debug, Default)]
struct Inbox {
    /// `None`: nothing.
    orders: Option<Orders>,
    /// The number of the newest change.
    change: u64,
    /// The fence is to be taken away; who waits for that.
    end: Option<oneshot::Sender<()>>,
}

/// The guard's loop speaks to the fence by this.
pub struct FenceThread {
    inbox: Mailbox<Inbox>,
    /// What waits for [`FenceThread::settle`].
    orders: Orders,
    /// Some of that cannot wait for the next renewal.
    is_due: bool,
    change: u64,
}

impl FenceThread {
    /// Starts the thread. It lets `addresses` go on where they have waited for the fence.
    ///
    /// # Errors
    /// There is no thread to be had.
    pub fn start(answers: Answers, addresses: Mailbox<KernelQueue<Request>>) -> io::Result<Self> {
        let inbox = Mailbox::<Inbox>::default();
        let orders = inbox.clone();
        start("guard-fence", answers, move |answers| keep(&orders, answers, &addresses))?;
        Ok(Self { inbox, orders: Orders::default(), is_due: false, change: 0 })
    }

    /// As [`Fence::open`]. Returns the number of the change that [`FenceThread::settle`] will ask for.
    pub fn open(&mut self, vip: IpAddr, until: BootInstant, guarded_until: BootInstant, packets: Packets) -> u64 {
        self.orders.put(vip, Order::Open { until, guarded_until, packets, closed: None });
        self.is_due = true;
        self.change + 1
    }

    /// As [`Fence::renew`].
    pub fn renew(&mut self, until: BootInstant) {
        self.orders.renew = Some(until);
        self.is_due = true;
    }

    /// As [`Fence::close`]. It goes with the next renewal or other change: until then the VIP is stopped at the end of its lease in any case.
    pub fn close(&mut self, vip: IpAddr) {
        self.orders.put(vip, Order::Close(Closed::All));
    }

    /// Keeps this node from answering for the VIPs of a group, and lets packets through. It is answered with [`Done::Closed`] where the kernel has a fence, and else
    /// with [`Done::Fence`], if that is news.
    pub fn hand_over(&mut self, group: VipName, vips: impl Iterator<Item = IpAddr>) {
        vips.for_each(|vip| self.orders.put(vip, Order::Close(Closed::Claims)));
        self.orders.handed_over.push(group);
        self.is_due = true;
    }

    /// As [`Fence::forget`].
    pub fn forget(&mut self, vip: IpAddr) {
        self.orders.put(vip, Order::Forget);
        self.is_due = true;
    }

    /// Has the thread tell the kernel what has changed.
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

    /// Has the thread take the fence away, and waits until that is done. Every VIP is off.
    pub async fn end(&mut self) {
        (self.orders, self.is_due) = (Orders::default(), false);
        let (end, ended) = oneshot::channel();
        self.inbox.change(|inbox| (inbox.orders, inbox.end) = (None, Some(end)));
        // Where the thread is no more, or waits, the elements run out.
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

    /// These came later.
    fn follow(&mut self, later: Orders) {
        later.vips.into_iter().for_each(|(vip, order)| self.put(vip, order));
        self.renew = later.renew.or(self.renew);
        self.handed_over.extend(later.handed_over);
    }

    /// Returns who waits for it.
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
        // After them: it is the end of all leases, those of the VIPs that have just come included.
        self.renew.into_iter().for_each(|until| fence.renew(until));
        fence.settle();
        self.handed_over
    }
}

/// What the thread does.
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
        // Where the kernel has no fence, addresses do not wait for one.
        addresses.change_if(|queue| queue.fence_is(change));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_what_waits_the_newest_counts() {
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
    fn what_is_handed_over_is_closed_for_good_when_it_is_to_go() {
        let vip = IpAddr::from([192, 0, 2, 10]);
        let close = |closed| Orders { vips: [(vip, Order::Close(closed))].into(), ..Orders::default() };
        let mut waiting = Orders { handed_over: vec!["web".parse().unwrap()], ..close(Closed::Claims) };
        waiting.follow(close(Closed::All));
        assert_eq!((waiting.vips[&vip], waiting.handed_over.len()), (Order::Close(Closed::All), 1));
    }
}
