//! An S3 server that a lab's hosts can reach.

use std::fs;

use anyhow::Result;

use super::lab::Lab;
use crate::{Process, versitygw, wait_for};

const PORT: u16 = 9000;

impl Lab {
    /// Starts versitygw with the bucket `backups`. The access key is `id`, and its secret `secret`.
    pub fn start_s3(&self) -> Result<Process> {
        self.start_s3_with_key("id")
    }

    /// Serves the same bucket, but accepts only the access key `id`.
    pub fn start_s3_with_key(&self, id: &str) -> Result<Process> {
        let (root, address) = (self.dir().join("s3"), format!("{}:{PORT}", self.gateway()));
        fs::create_dir_all(root.join("backups"))?;
        let root = root.display().to_string();
        let arguments = ["--access", id, "--secret", "secret", "--port", &address, "posix", &root];
        let mut server = Process::new("s3", self.dir(), &versitygw(), &arguments.map(String::from));
        server.start()?;
        wait_for("versitygw", || Ok(std::net::TcpStream::connect(&address)?))?;
        Ok(server)
    }

    /// The URL of the server of [`Lab::start_s3`].
    pub fn s3_endpoint(&self) -> String {
        format!("http://{}:{PORT}", self.gateway())
    }
}
