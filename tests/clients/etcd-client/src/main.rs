//! Checks the etcd port of one node with the crate etcd-client, which uses gRPC. Arguments: the address, and
//! a prefix for all keys.

use std::future::Future;
use std::process::ExitCode;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, Error, EventType, GetOptions, LockOptions, ProclaimOptions, PutOptions,
    ResignOptions, Txn, TxnOp, WatchOptions,
};

type Outcome = Result<(), Error>;

#[tokio::main]
async fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let (Some(endpoint), Some(prefix)) = (words.next(), words.next()) else {
        eprintln!("arguments: ADDRESS PREFIX");
        return ExitCode::from(64);
    };
    let client = match Client::connect([endpoint.trim_start_matches("tcp:")], None).await {
        Ok(client) => client,
        Err(error) => {
            eprintln!("cannot connect to {endpoint}: {error}");
            return ExitCode::FAILURE;
        }
    };
    let key = |name: &str| format!("{prefix}crate/{name}");
    report("keys", keys(client.clone(), key("keys"))).await;
    report("transactions", transactions(client.clone(), key("transactions"))).await;
    report("leases", leases(client.clone(), key("leases"))).await;
    report("locks", locks(client.clone(), key("locks"))).await;
    report("elections", elections(client.clone(), key("elections"))).await;
    report("watches", watches(client.clone(), key("watches"))).await;
    report("status", status(client)).await;
    ExitCode::SUCCESS
}

async fn report(name: &str, check: impl Future<Output = Outcome>) {
    match tokio::time::timeout(Duration::from_secs(30), check).await {
        Ok(Ok(())) => println!("ok {name}"),
        Ok(Err(error)) => println!("FAILED {name}: {}", error.to_string().replace('\n', " ")),
        Err(_) => println!("FAILED {name}: it takes too long"),
    }
}

async fn keys(mut client: Client, key: String) -> Outcome {
    client.put(key.as_str(), "1", None).await?;
    let old = client.put(key.as_str(), "2", Some(PutOptions::new().with_prev_key())).await?;
    assert_eq!(old.prev_key().expect("it existed").value(), b"1");
    let found = client.get(key.as_str(), Some(GetOptions::new().with_prefix())).await?;
    assert_eq!((found.count(), found.kvs()[0].value(), found.kvs()[0].version()), (1, &b"2"[..], 2));
    assert_eq!(client.delete(key.as_str(), None).await?.deleted(), 1);
    Ok(())
}

async fn transactions(mut client: Client, key: String) -> Outcome {
    for is_first in [true, false] {
        let create = Txn::new()
            .when([Compare::create_revision(key.as_str(), CompareOp::Equal, 0)])
            .and_then([TxnOp::put(key.as_str(), "1", None)])
            .or_else([TxnOp::get(key.as_str(), None)]);
        let response = client.txn(create).await?;
        assert_eq!((response.succeeded(), response.op_responses().len()), (is_first, 1));
    }
    Ok(())
}

async fn leases(mut client: Client, key: String) -> Outcome {
    let lease = client.lease_grant(30, None).await?.id();
    client.put(key.as_str(), "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
    for _ in 0..3 {
        keeper.keep_alive().await?;
        assert_eq!(answers.message().await?.expect("an answer").ttl(), 30);
    }
    client.lease_revoke(lease).await?;
    assert_eq!(client.get(key.as_str(), None).await?.count(), 0);
    Ok(())
}

/// The second client gets the lock when the first one has released it.
async fn locks(mut client: Client, name: String) -> Outcome {
    let first = client.lock(name.as_str(), None).await?;
    let lease = client.lease_grant(30, None).await?.id();
    let (mut other, other_name) = (client.clone(), name.clone());
    let second =
        tokio::spawn(async move { other.lock(other_name, Some(LockOptions::new().with_lease(lease))).await });
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(!second.is_finished(), "two clients have the lock");
    client.unlock(first.key()).await?;
    let key = second.await.expect("it does not panic")?.key().to_vec();
    assert_eq!(key, format!("{name}/{lease:x}").into_bytes());
    client.unlock(key).await?;
    Ok(())
}

async fn elections(mut client: Client, name: String) -> Outcome {
    let lease = client.lease_grant(30, None).await?.id();
    let elected = client.campaign(name.as_str(), "1", lease).await?;
    let leader = elected.leader().expect("the client has won").clone();
    let mut winners = client.observe(name.as_str()).await?;
    let first = winners.message().await?.expect("a winner");
    assert_eq!(first.kv().expect("a key").value(), b"1");
    client.proclaim("2", Some(ProclaimOptions::new().with_leader(leader.clone()))).await?;
    let second = winners.message().await?.expect("a winner");
    assert_eq!(second.kv().expect("a key").value(), b"2");
    assert_eq!(client.leader(name.as_str()).await?.kv().expect("a key").value(), b"2");
    client.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    assert!(client.leader(name.as_str()).await.is_err());
    Ok(())
}

async fn watches(mut client: Client, key: String) -> Outcome {
    let mut stream = client.watch(key.as_str(), Some(WatchOptions::new().with_prev_key())).await?;
    let start = stream.message().await?.expect("the watch is created");
    client.put(key.as_str(), "1", None).await?;
    client.delete(key.as_str(), None).await?;
    let mut events = Vec::new();
    while events.len() < 2 {
        let message = stream.message().await?.expect("changes");
        events.extend(message.events().iter().map(|event| event.event_type()));
    }
    assert_eq!(events, [EventType::Put, EventType::Delete]);
    stream.request_progress().await?;
    let progress = stream.message().await?.expect("the progress");
    let revisions = [&progress, &start].map(|message| message.header().expect("a header").revision());
    assert_eq!((progress.watch_id(), revisions[0]), (-1, revisions[1] + 2));
    stream.cancel(start.watch_id()).await?;
    assert!(stream.message().await?.expect("an answer").canceled());
    Ok(())
}

async fn status(mut client: Client) -> Outcome {
    assert!(client.status().await?.version().starts_with("3.6"));
    assert_eq!(client.member_list().await?.members().len(), 3);
    Ok(())
}
