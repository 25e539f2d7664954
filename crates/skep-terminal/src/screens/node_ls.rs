//! `skep node ls`: the output of `docker node ls`.
//!
//! The tests compare with the output of docker CLI 28.2 for the same nodes.

use serde_json::{Value, json};
use skep_swarm::NodeRow;

use super::list::List;

/// The list.
pub const LIST: List = List {
    name: "nodes",
    of: "*node.nodeContext",
    fields: &[
        ("ID", "ID"),
        ("Self", ""),
        ("Hostname", "HOSTNAME"),
        ("Status", "STATUS"),
        ("Availability", "AVAILABILITY"),
        ("ManagerStatus", "MANAGER STATUS"),
        ("EngineVersion", "ENGINE VERSION"),
        ("TLSStatus", "TLS STATUS"),
    ],
    table: "{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t\
            {{.ManagerStatus}}\t{{.EngineVersion}}",
    raw: &[
        ("node_id", "ID"),
        ("hostname", "Hostname"),
        ("status", "Status"),
        ("availability", "Availability"),
        ("manager_status", "ManagerStatus"),
    ],
};

/// The fields of a line.
pub fn row_fields(row: &NodeRow) -> Value {
    json!({
        "ID": row.id,
        "Self": row.is_self,
        "Hostname": row.hostname,
        "Status": row.state.capitalized(),
        "Availability": row.availability.capitalized(),
        "ManagerStatus": row.manager.map(|rank| rank.to_string()).unwrap_or_default(),
        "EngineVersion": row.engine_version,
        "TLSStatus": row.tls.to_string(),
    })
}

/// A row as JSON.
pub fn row_json(row: &NodeRow) -> Value {
    json!({
        "id": row.id,
        "hostname": row.hostname,
        "state": row.state,
        "availability": row.availability,
        "manager": row.manager.map(|rank| rank.to_string().to_lowercase()),
        "engine": row.engine_version,
        "self": row.is_self,
    })
}

#[cfg(test)]
mod tests {
    use skep_swarm::Availability::{self, Active, Drain, Pause};
    use skep_swarm::{
        ManagerRank::{self, Leader, Reachable, Unreachable},
        NodeId,
        NodeState::{self, Disconnected, Down, Ready, Unknown},
        TlsStatus,
    };

    use super::*;

    fn row(
        id: char,
        hostname: &str,
        state: NodeState,
        availability: Availability,
        manager: Option<ManagerRank>,
        engine_version: &str,
    ) -> NodeRow {
        NodeRow {
            id: NodeId::new(id.to_string().repeat(25)),
            is_self: false,
            hostname: hostname.into(),
            state,
            availability,
            manager,
            engine_version: engine_version.into(),
            tls: TlsStatus::Unknown,
        }
    }

    fn table(rows: &[NodeRow]) -> String {
        LIST.table(&rows.iter().map(row_fields).collect::<Vec<_>>())
    }

    fn asked(row: NodeRow) -> NodeRow {
        NodeRow { is_self: true, ..row }
    }

    #[test]
    fn four_nodes_are_listed_as_docker_lists_them() {
        let version = "26.1.5+dfsg1";
        let rows = [
            asked(row('m', "manager1", Ready, Active, Some(Leader), version)),
            row('c', "worker1", Down, Pause, None, version),
            row('b', "worker2", Ready, Drain, None, version),
            row('z', "worker10", Ready, Active, None, version),
        ];
        let expected = "\
ID                            HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION
mmmmmmmmmmmmmmmmmmmmmmmmm *   manager1   Ready     Active         Leader           26.1.5+dfsg1
ccccccccccccccccccccccccc     worker1    Down      Pause                           26.1.5+dfsg1
bbbbbbbbbbbbbbbbbbbbbbbbb     worker2    Ready     Drain                           26.1.5+dfsg1
zzzzzzzzzzzzzzzzzzzzzzzzz     worker10   Ready     Active                          26.1.5+dfsg1
";
        assert_eq!(table(&rows), expected);
    }

    #[test]
    fn odd_nodes_are_listed_as_docker_lists_them() {
        let long = "a-very-long-host-name-of-some-machine-somewhere";
        let rows = [
            row('c', "", Unknown, Active, None, "26.1.5+dfsg1"),
            row('d', long, Disconnected, Active, None, "28.5.2"),
            asked(row('f', "x2", Ready, Active, None, "26.1.5+dfsg1")),
            row('b', "ünïcødéxxxxxxxxxx", Ready, Active, Some(Reachable), ""),
            row('a', "日本ホスト名です", Ready, Active, Some(Unreachable), "26.1.5+dfsg1"),
        ];
        // A line ends in spaces where its last cell is empty: the one before is padded.
        let expected = [
            "ID                            HOSTNAME                                          STATUS         AVAILABILITY   MANAGER STATUS   ENGINE VERSION",
            "ccccccccccccccccccccccccc                                                       Unknown        Active                          26.1.5+dfsg1",
            "ddddddddddddddddddddddddd     a-very-long-host-name-of-some-machine-somewhere   Disconnected   Active                          28.5.2",
            "fffffffffffffffffffffffff *   x2                                                Ready          Active                          26.1.5+dfsg1",
            "bbbbbbbbbbbbbbbbbbbbbbbbb     ünïcødéxxxxxxxxxx                                 Ready          Active         Reachable        ",
            "aaaaaaaaaaaaaaaaaaaaaaaaa     日本ホスト名です                                  Ready          Active         Unreachable      26.1.5+dfsg1",
        ];
        assert_eq!(table(&rows).lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn no_nodes_are_listed_as_docker_lists_them() {
        assert_eq!(
            table(&[]),
            "ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION\n"
        );
    }
}
