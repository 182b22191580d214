//! Keeps work in step with a value that changes, such as a configuration that is reloaded.

use futures_util::{
    StreamExt,
    future::{AbortHandle, abortable},
    stream::FuturesUnordered,
};
use std::pin::pin;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Runs a task, and runs it again whenever its `part` of the value changes. The previous run is
/// first stopped through its token. Returns the output of a run that ends for another reason.
pub async fn restart_on_change<V: Clone, P: PartialEq, F: Future>(
    mut values: watch::Receiver<V>,
    part: impl Fn(&V) -> P,
    shutdown: CancellationToken,
    mut task: impl FnMut(V, CancellationToken) -> F,
) -> F::Output {
    loop {
        let value = values.borrow_and_update().clone();
        let in_use = part(&value);
        let stop = shutdown.child_token();
        let mut running = pin!(task(value, stop.clone()));
        let has_changed = async { values.wait_for(|value| part(value) != in_use).await.is_ok() };
        // The run is awaited in either arm.
        tokio::select! {
            output = &mut running => return output,
            true = has_changed => stop.cancel(),
        }
        let output = running.await;
        if shutdown.is_cancelled() {
            return output;
        }
    }
}

/// Runs a task for each of the value's `items`. The task of an item that stays is not disturbed.
/// That of a removed or edited item is dropped, and `retire` gets the item with the new list.
///
/// After `shutdown`, this returns once all tasks have ended.
pub async fn for_each_item<V, T: Clone + PartialEq, F: Future<Output = ()>>(
    mut values: watch::Receiver<V>,
    items: impl Fn(&V) -> Vec<T>,
    task: impl Fn(T) -> F,
    retire: impl Fn(&T, &[T]),
    shutdown: &CancellationToken,
) {
    let mut started: Vec<(T, AbortHandle)> = Vec::new();
    let mut running = FuturesUnordered::new();
    while !shutdown.is_cancelled() {
        let wanted = items(&values.borrow_and_update());
        for (item, handle) in started.extract_if(.., |(item, _)| !wanted.contains(item)) {
            handle.abort();
            retire(&item, &wanted);
        }
        for item in wanted {
            if !started.iter().any(|(known, _)| *known == item) {
                let (run, handle) = abortable(task(item.clone()));
                running.push(run);
                started.push((item, handle));
            }
        }
        // All arms are cancel-safe.
        loop {
            tokio::select! {
                () = shutdown.cancelled() => break,
                Ok(()) = values.changed() => break,
                Some(_) = running.next() => {}
            }
        }
    }
    while running.next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{cell::RefCell, time::Duration};

    /// Sends each value once the previous one has had its effect, and then shuts down.
    async fn send_all<V>(to: &watch::Sender<V>, values: [V; 2], shutdown: &CancellationToken) {
        for value in values {
            tokio::time::sleep(Duration::from_secs(1)).await;
            to.send_replace(value);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        shutdown.cancel();
    }

    #[tokio::test(start_paused = true)]
    async fn task_restarts_only_for_its_own_part() {
        let (sender, values) = watch::channel(10);
        let shutdown = CancellationToken::new();
        let log = &RefCell::new(Vec::new());
        let task = |value, stop: CancellationToken| async move {
            log.borrow_mut().push(("start", value));
            stop.cancelled().await;
            log.borrow_mut().push(("end", value));
        };
        let following = restart_on_change(values, |value| value / 10, shutdown.clone(), task);
        tokio::join!(following, send_all(&sender, [11, 20], &shutdown));
        assert_eq!(*log.borrow(), [("start", 10), ("end", 10), ("start", 20), ("end", 20)]);
    }

    #[tokio::test(start_paused = true)]
    async fn unchanged_item_keeps_its_task() {
        let (sender, values) = watch::channel(vec![1]);
        let shutdown = &CancellationToken::new();
        let log = &RefCell::new(Vec::new());
        let task = |item| async move {
            log.borrow_mut().push(("start", item));
            shutdown.cancelled().await;
            log.borrow_mut().push(("end", item));
        };
        let retire = |item: &i32, _: &[i32]| log.borrow_mut().push(("retire", *item));
        let following = for_each_item(values, Vec::clone, task, retire, shutdown);
        tokio::join!(following, send_all(&sender, [vec![2, 1], vec![1]], shutdown));
        assert_eq!(*log.borrow(), [("start", 1), ("start", 2), ("retire", 2), ("end", 1)]);
    }
}
