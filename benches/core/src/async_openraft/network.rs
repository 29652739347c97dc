//! The network of openraft: a message is a call of the other node, and is not encoded.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};

use super::{Raft, Shared, Types};

type RpcResult<T> = Result<T, RPCError<Types>>;

pub struct Network(pub Arc<Shared>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Connection {
        Connection { shared: self.0.clone(), target: target as usize }
    }
}

pub struct Connection {
    shared: Arc<Shared>,
    target: usize,
}

impl Connection {
    fn target(&self) -> &Raft {
        self.shared.node(self.target)
    }

    /// Counts a request and its reply.
    fn count<T>(&self, reply: Result<T, impl std::error::Error + 'static>) -> RpcResult<T> {
        self.shared.messages.fetch_add(2, Ordering::Relaxed);
        reply.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        self.count(self.target().append_entries(request).await)
    }

    /// The default would wait for each reply before it sends the next append.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let replies = self.target().stream_append(requests);
            let replies: BoxStream<'s, _> = Box::pin(replies.map(move |reply| self.count(reply)));
            Ok(replies)
        })
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.count(self.target().vote(request).await)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("no node takes a snapshot")
    }
}
