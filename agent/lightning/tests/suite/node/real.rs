//! The checks of the marker and the permissions, on a real lnd.

use crate::node::{marker, rights};
use debal_lightning::node::permission::Task;
use debal_lightning::node::{LndNode, MemberNode};
use debal_test_support::needs;
use debal_tests::lnd_lab as lab;

fn config(lab: &lab::Lab, node: usize, task: Task) -> debal_lightning::lnd::Config {
    let grants = rights::grants(task);
    lab.config(node, &grants.iter().map(String::as_str).collect::<Vec<_>>())
}

async fn a_baked_macaroon_can_be_revoked_alone(lab: &lab::Lab) {
    use debal_lightning::lnd::{Config, Lnd, Macaroon, bakery};
    let older = lab.config(0, &["info:read"]);
    let baker = || lab.config(0, &["macaroon:generate"]);
    let baked = bakery::bake(baker(), &["/lnrpc.Lightning/GetInfo"]).await.unwrap();
    let works = async |config: Config| Lnd::new(config).unwrap().get_info().await.is_ok();
    let newer = || Config { macaroon: Macaroon::from_bytes(baked.to_vec()).unwrap(), ..baker() };
    assert!(works(newer()).await);

    lab.try_cli(0, &["deletemacaroonid", "33225"]).expect("the manual's command deletes the key");
    assert!(!works(newer()).await);
    assert!(works(older).await);
}

#[needs(lnd)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real_lnd_grants_each_tasks_rights_and_takes_one_agent() {
    let programs = lab::programs().unwrap();
    let lab = tokio::task::block_in_place(|| lab::Lab::start(&programs));
    let grpc = |task| debal_lightning::lnd::Config { rest: None, ..config(&lab, 0, task) };
    let rest = |task| debal_lightning::lnd::Config { grpc: None, ..config(&lab, 0, task) };

    rights::check_permissions_of_each_task(grpc).await;
    rights::check_permissions_of_each_task(rest).await;
    a_baked_macaroon_can_be_revoked_alone(&lab).await;

    let agents = [(); 3].map(|()| LndNode::new(grpc(Task::Settle)).unwrap());
    assert!(agents[0].info().await.unwrap().implementation.starts_with("lnd 0."));
    marker::a_node_takes_one_agent([&agents[0], &agents[1], &agents[2]]).await;
}
