//! Which resource the API server stores in a key directory.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// The keys of built-in resources do not name their API group.
    pub group: Option<&'a str>,
    pub plural: &'a str,
}

impl<'a> Resource<'a> {
    /// `directory` is relative to the API server's prefix, such as `pods/` or `example.com/widgets/`.
    pub fn stored_in(directory: &'a str) -> Self {
        let name = match directory.trim_end_matches('/') {
            "services/specs" => "services",
            "services/endpoints" => "endpoints",
            "ingress" => "ingresses",
            "controllers" => "replicationcontrollers",
            "minions" => "nodes",
            name => name,
        };
        match name.split_once('/') {
            Some((group, plural)) => Self { group: Some(group), plural },
            None => Self { group: None, plural: name },
        }
    }
}
