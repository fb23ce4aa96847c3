//! Broken networks, servers that fail, and clocks that are wrong.

use crate::line::Line;
use crate::server::{Member, NatsServer, serve, wait_for_members};
use crate::signatures::machine_of;
use crate::support::{Workplace, noise, reserve_port, wait_until};

#[test]
fn the_slices_of_a_member_that_is_cut_off_go_to_others() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let line = Line::to(server.address());
    let member = Member::join(&line.url());
    wait_for_members(&node, 1);
    assert_eq!(machine_of(&node, &node.transcode(b"before")), member.public_key());
    line.cut(true);
    let other = Member::join(&server.url());
    wait_for_members(&node, 2);
    for number in 0..10 {
        let signer = &machine_of(&node, &node.transcode(&noise(number, 50)));
        assert_eq!(signer, &other.public_key(), "the node notices that nobody answers");
    }
    wait_for_members(&node, 1);
    drop(other);
    line.cut(false);
    let mut slices = 100..;
    wait_until("the member", || {
        machine_of(&node, &node.transcode(&noise(slices.next().unwrap(), 50)))
            == member.public_key()
    });
}

#[test]
fn of_three_servers_any_one_can_fail() {
    let here = Workplace::new();
    let ports = [reserve_port(), reserve_port(), reserve_port()];
    let routes = [reserve_port(), reserve_port(), reserve_port()];
    let all = ports.map(|port| format!("nats://127.0.0.1:{port}")).join(",");
    here.run(&format!("cluster init lab --server {all}")).output();
    here.run("cluster invite lab anna").output();
    // All servers run on one machine here, so each needs other ports. No token of the config has
    // the characters of the mark.
    let config = std::fs::read_to_string(here.path("lab/server.conf")).unwrap();
    let config = routes.iter().fold(config.replace("port: 6222", "port: <own>"), |config, port| {
        config.replacen(":6222", &format!(":{port}"), 1)
    });
    let start = |(port, route): (u16, u16)| {
        let config = config.replace(&format!("\nport: {}", ports[0]), &format!("\nport: {port}"));
        let config = config.replace("<own>", &route.to_string());
        NatsServer::with_config(port, &here.file(format!("{port}.conf"), config))
    };
    let running: Option<Vec<_>> = ports.into_iter().zip(routes).map(start).collect();
    let Some(running) = running else { return };
    // The node and the member use different servers, as long as there are several.
    let [first, second, third] = ports.map(|port| format!("nats://127.0.0.1:{port}"));
    let access = |file: &str, servers: &str| {
        let text = std::fs::read_to_string(here.path(file)).unwrap().replace(&all, servers);
        std::fs::write(here.path(file), text).unwrap();
        here.path(file).display().to_string()
    };
    let node = serve(&here, &access("lab/node.access", &format!("{first},{second}")));
    let member = Member::join(&access("lab/anna.access", &third));
    let (mut slices, mut restarted) = (0.., Vec::new());
    for server in running {
        wait_until("the member", || {
            machine_of(&node, &node.transcode(&noise(slices.next().unwrap(), 50)))
                == member.public_key()
        });
        restarted.push(server.kill_and_restart());
    }
}
