//! Gives the agent's pod a copy of the members' server, so that drills use what a recovery will.
//!
//! etcd's image has no `cp`, so an init container first copies `quorate` to a shared volume. The container with etcd's image is
//! no init container, because a node that cannot pull that image must still take backups.

use quorate_advice::{Flag, QUORATE};
use quorate_host::installation::DRILL_SERVER_DIR;
use serde_json::{Value, json};

use crate::kubectl::{items, text};
use crate::pod::{Pod, command_line};

/// Of the container and the volume.
const NAME: &str = "drill-server";
const INIT_NAME: &str = "drill-tools";
const SERVER: &str = "etcd";
/// Without it, `kubectl exec` and `kubectl logs` print which container they have chosen.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// Where the agent finds the copy.
pub fn path() -> String {
    format!("{DRILL_SERVER_DIR}/{SERVER}")
}

/// Replaces what an earlier run has added to the pod's template.
pub fn add(template: &mut Value, member: &Pod) {
    remove(template);
    let agent = template["spec"]["containers"][0].clone();
    template["metadata"]["annotations"][DEFAULT_CONTAINER] = agent["name"].clone();
    let container = |name: &str, image: &Value, command: &[&str]| {
        json!({
            "name": name,
            "image": image,
            "imagePullPolicy": "IfNotPresent",
            "command": command,
            "resources": {"requests": {"cpu": "1m", "memory": "16Mi"}},
            "securityContext": agent["securityContext"],
            "volumeMounts": [{"name": NAME, "mountPath": DRILL_SERVER_DIR}],
        })
    };
    let copy_tools = [QUORATE, "backup", "pod", "share", QUORATE, QUORATE];
    let tools = format!("{DRILL_SERVER_DIR}/{QUORATE}");
    let server = command_line(member.container()).next().filter(|word| word.ends_with(SERVER));
    let stay = Flag::Stay.to_string();
    let copy_server = [&tools, "backup", "pod", "share", server.unwrap_or(SERVER), SERVER, &stay];
    let spec = &mut template["spec"];
    push(&mut spec["initContainers"], container(INIT_NAME, &agent["image"], &copy_tools));
    push(&mut spec["containers"], container(NAME, &member.container()["image"], &copy_server));
    push(&mut spec["volumes"], json!({"name": NAME, "emptyDir": {}}));
    let mount = json!({"name": NAME, "mountPath": DRILL_SERVER_DIR, "readOnly": true});
    push(&mut spec["containers"][0]["volumeMounts"], mount);
}

pub fn remove(template: &mut Value) {
    for list in ["initContainers", "containers", "volumes", "containers/0/volumeMounts"] {
        if let Some(Value::Array(entries)) = template.pointer_mut(&format!("/spec/{list}")) {
            entries.retain(|entry| ![NAME, INIT_NAME].contains(&text(&entry["name"])));
        }
    }
}

/// Whether the pod's container with etcd's image cannot start.
pub fn has_failed(pod: &Value) -> bool {
    let mut statuses = items(&pod["status"]["containerStatuses"]);
    statuses.find(|status| status["name"] == NAME).is_none_or(|status| {
        let state = &status["state"];
        state["terminated"].is_object() || text(&state["waiting"]["reason"]).contains("Err")
    })
}

fn push(list: &mut Value, entry: Value) {
    *list = items(list).cloned().chain([entry]).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_follows_the_member_and_is_no_member_itself() {
        let member = |image: &str| {
            let container = json!({"name": "etcd", "image": image, "command": ["etcd", "--a"]});
            Pod::member(&json!({"spec": {"containers": [container]}})).unwrap()
        };
        let agent = json!({"name": "agent", "image": "tools", "volumeMounts": [{"name": "own"}]});
        let spec =
            json!({"initContainers": [], "containers": [agent], "volumes": [{"name": "own"}]});
        let mut template = json!({"spec": spec});
        add(&mut template, &member("registry.k8s.io/etcd:3.5.21-0"));
        add(&mut template, &member("registry.k8s.io/etcd:3.6.4-0"));
        let images = items(&template["spec"]["containers"]).map(|it| text(&it["image"]));
        assert_eq!(Vec::from_iter(images), ["tools", "registry.k8s.io/etcd:3.6.4-0"]);
        assert!(Pod::member(&template).is_none());
        remove(&mut template);
        assert_eq!(template["spec"], spec);
    }

    #[test]
    fn the_agent_is_reachable_although_the_members_image_is_missing() {
        let waiting = json!({"waiting": {"reason": "ErrImagePull"}});
        let statuses = json!([
            {"name": "agent", "ready": true, "state": {"running": {}}},
            {"name": NAME, "ready": false, "state": waiting},
        ]);
        let conditions = json!([{"type": "Ready", "status": "False"}]);
        let pod = json!({
            "spec": {"containers": [{"name": "agent"}, {"name": NAME}]},
            "status": {"conditions": conditions, "containerStatuses": statuses},
        });
        assert!(has_failed(&pod));
        assert!(Pod::of_template(&pod).is_reachable());
    }
}
