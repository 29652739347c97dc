//! No command sees a key or a field after its expiry time, whether it is deleted or not.

use std::assert_matches;
use std::thread::sleep;
use std::time::Duration;

use crate::client::Reply;
use crate::helpers::lines::{both_roles, cluster, run};

#[test]
fn a_key_is_missing_right_after_its_expiry_time() {
    let nodes = cluster("expiry-keys", &[]);
    let reads = "GET k|MGET k|EXISTS k|TYPE k|PTTL k|HGET h f|HLEN h|EXISTS h|DBSIZE|KEYS *|SCAN 0|RANDOMKEY|\
                 EVAL_RO return(redis.call('get','k')) 0|EVAL return(redis.call('hget','h','f')) 0";
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        for read in reads.split('|') {
            let missing = run(&mut client, read);
            assert_eq!(run(&mut client, "HSETEX h PX 2 FIELDS 1 f v|SET k v PX 2"), Reply::ok());
            sleep(Duration::from_millis(2));
            assert_eq!(run(&mut client, read), missing, "{read} at node {id}");
        }
    }
}

#[test]
fn a_field_is_missing_while_others_wait_for_their_deletion() {
    let nodes = cluster("expiry-fields", &[]);
    let fields: Vec<String> = (0..5_000).map(|field| format!("{field} v")).collect();
    let fill = format!(
        "MULTI|FLUSHALL|HSET many kept v|HSETEX many PX 1 FIELDS 5000 {}|HSET h kept v|\
         HSETEX h PX 2 FIELDS 3 a 1 b 1 c 1|HSETEX gone PX 2 FIELDS 1 f v|EXEC",
        fields.join(" ")
    );
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        assert_matches!(run(&mut client, &fill), Reply::Array(_));
        sleep(Duration::from_millis(2));
        for (line, expected) in [
            ("HSETNX h a 2", Reply::Integer(1)),
            ("HGET h b", Reply::Nil),
            ("HLEN many", Reply::Integer(1)),
            ("EVAL return(redis.call('hincrby','h','b',5)) 0", Reply::Integer(5)),
            ("MULTI|HEXISTS h c|EXISTS gone|EXEC", Reply::Array(vec![Reply::Integer(0); 2])),
            ("HKEYS many", Reply::Array(vec![Reply::bulk("kept")])),
        ] {
            assert_eq!(run(&mut client, line), expected, "{line} at node {id}");
        }
    }
}
