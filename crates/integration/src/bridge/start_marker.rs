//! The file that lets a node connect its bridges despite `wait_for_cluster`.

use std::path::PathBuf;

use node::Node;
use platform::task::spawn_blocking;

/// The name of the file in the data directory. It has the id of the cluster in which a node without peers may connect, or is
/// empty for any cluster.
pub const START_MARKER: &str = "bridges_started";

pub(super) struct StartMarker {
    path: PathBuf,
    text: Option<String>,
}

impl StartMarker {
    pub fn new(node: &Node) -> StartMarker {
        StartMarker { path: node.settings().node.data_dir.join(START_MARKER), text: None }
    }

    /// Returns whether this node may connect. A node with peers may, and keeps that right when the peers fail. It loses the
    /// right when it leaves their cluster.
    pub async fn allows(&mut self, node: &Node) -> bool {
        let cluster = node.cluster_id().await.id.to_string();
        if self.text.as_ref() == Some(&cluster) {
            return true;
        }
        if !crate::peers::running(node).await.is_empty() {
            self.write(cluster).await;
            return true;
        }
        if self.text.as_deref() != Some("") {
            let path = self.path.clone();
            self.text = spawn_blocking(|| std::fs::read_to_string(path).ok()).await.ok().flatten();
        }
        self.text.as_ref().is_some_and(|text| text.is_empty() || *text == cluster)
    }

    pub async fn write(&mut self, text: String) {
        self.text = Some(text.clone());
        let path = self.path.clone();
        if let Ok(Err(why)) =
            spawn_blocking(move || platform::atomic_file::write_atomically(&path, text.as_bytes())).await
        {
            tracing::warn!(file = %self.path.display(), %why, "a node cannot note that its bridges may connect");
        }
    }
}
