//! Queues other members' requests about this machine for the task that handles them.

use crate::rpc::question::{AnswerFrame, QuestionFrame};
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot};

/// Further requests are rejected at once.
const WAITING: usize = 8;

/// A request and the channel for its response.
pub struct Visit {
    pub question: QuestionFrame,
    /// The receiver may have given up.
    pub answer: oneshot::Sender<AnswerFrame>,
}

/// The request queue. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct VisitInbox(Arc<OnceLock<mpsc::Sender<Visit>>>);

impl VisitInbox {
    /// Starts receiving requests. Only the first call gets any.
    pub fn open(&self) -> mpsc::Receiver<Visit> {
        let (sender, visits) = mpsc::channel(WAITING);
        let _ = self.0.set(sender);
        visits
    }

    /// Queues a request and waits for the response. The caller sets the timeout.
    pub async fn ask(&self, question: QuestionFrame) -> AnswerFrame {
        let (answer, answered) = oneshot::channel();
        let taken = self.0.get().map(|visits| visits.try_send(Visit { question, answer }));
        let nobody = || AnswerFrame::Failed("this node is not ready to handle the request: try again".to_owned());
        match taken {
            Some(Ok(())) => answered.await.unwrap_or_else(|_| nobody()),
            Some(Err(mpsc::error::TrySendError::Full(_))) => {
                AnswerFrame::Failed("this node is busy with other such requests: try again".to_owned())
            }
            Some(Err(mpsc::error::TrySendError::Closed(_))) | None => nobody(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::question::Topic;

    #[tokio::test]
    async fn request_is_handled_only_while_inbox_is_open() {
        let (inbox, question) = (VisitInbox::default(), QuestionFrame { topic: Topic::Machine, body: vec![7] });
        assert!(matches!(inbox.ask(question.clone()).await, AnswerFrame::Failed(why) if why.starts_with("this node is not ready")));
        let mut visits = inbox.open();
        let (answered, ()) = tokio::join!(inbox.ask(question.clone()), async {
            let visit = visits.recv().await.expect("a request was sent");
            assert!(visit.answer.send(AnswerFrame::Failed(format!("{:?}", visit.question.body))).is_ok());
        });
        assert!(matches!(answered, AnswerFrame::Failed(said) if said == "[7]"));
        drop(visits);
        assert!(matches!(inbox.ask(question).await, AnswerFrame::Failed(_)));
    }
}
