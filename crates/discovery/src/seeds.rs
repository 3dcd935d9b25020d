//! `cluster.discovery = static`: the setting `cluster.static.seeds` lists the nodes.

/// The static strategy: the node names in the seed list.
pub(super) struct StaticSeeds {
    seeds: Vec<String>,
}

impl StaticSeeds {
    /// Takes the names in their order, without duplicates.
    pub fn new(seeds: &[String]) -> Self {
        let mut listed: Vec<String> = Vec::new();
        for seed in seeds {
            if !listed.contains(seed) {
                listed.push(seed.clone());
            }
        }
        Self { seeds: listed }
    }

    pub fn describe_query(&self) -> String {
        if self.seeds.is_empty() {
            return "cluster.static.seeds, which is empty".into();
        }
        "cluster.static.seeds".into()
    }

    pub fn discover_nodes(&self) -> Vec<String> {
        self.seeds.clone()
    }
}
