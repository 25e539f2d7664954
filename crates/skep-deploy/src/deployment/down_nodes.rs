//! What a deployment leaves undone while nodes are down.

use skep_service::{api::Service, placement::meets_constraints, routes::is_entrance};
use skep_swarm::{Node, NodeState};

use super::{Current, Deployment, Preparations};
use crate::proxy::list_spare_entrances;

impl Deployment {
    /// Notes the services that cannot run until a node returns. Returns warnings of them, and of the images that it misses.
    pub(super) fn plan_down_nodes(
        &self,
        desired: &[Service],
        current: &Current<'_>,
        needs: &mut Preparations,
    ) -> Vec<String> {
        let access = current.access;
        let mut warnings = Vec::new();
        for node in access.nodes.iter().filter(|node| node.state == NodeState::Down) {
            let is_machine =
                access.cluster.as_ref().is_some_and(|one| one.machine_of(node).is_some());
            if is_machine && !needs.transfers.is_empty() {
                warnings.push(format!(
                    "node {} is down, and lacks the new images of stack {}; deploy again when it is back",
                    node.called(),
                    self.project.stack
                ));
            }
        }
        needs.stranded.extend(list_spare_entrances(&current.services, &access.nodes));
        for service in desired {
            let Some(node) = find_awaited_node(service, &access.nodes) else { continue };
            let name = &service.spec.name;
            warnings.push(format!("{name} cannot run while node {} is down", node.called()));
            let is_down = current
                .find_service(name)
                .is_some_and(|known| find_awaited_node(known, &access.nodes).is_some());
            // The plan of a cluster file checks all services again at its end. Routes need one entrance before that.
            // A rollback must not wait for a node either.
            if (self.outlook.is_owned && is_down || self.restoration.is_some())
                && !is_entrance(name)
            {
                needs.stranded.insert(name.clone());
            }
        }
        warnings
    }
}

/// Returns a node that a service's constraints allow, if all such nodes are down.
fn find_awaited_node<'n>(service: &Service, nodes: &'n [Node]) -> Option<&'n Node> {
    let mut allowed = nodes.iter().filter(|node| meets_constraints(service, node));
    allowed.clone().next().filter(|_| allowed.all(|node| node.state == NodeState::Down))
}
