//! Sends requests, written as text, with curl, and masks the server-specific parts of the responses.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// A request line: `METHOD PATH`, optionally followed by ` < FORM` or ` <TYPE< BODY`. A path is a key unless it starts with `~`.
#[derive(Clone, Copy, Debug)]
pub struct Line<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub kind: Option<&'a str>,
    pub body: Option<&'a str>,
}

impl<'a> Line<'a> {
    pub fn parse(line: &'a str) -> Line<'a> {
        let (head, rest) = line.split_once(" <").map_or((line, None), |(a, b)| (a, Some(b)));
        let (method, path) = head.split_once(' ').unwrap_or((head, ""));
        let body = rest.map(|rest| match rest.strip_prefix(' ') {
            Some(body) => (None, body),
            None => {
                rest.split_once('<').map(|(kind, body)| (Some(kind), body.trim_start())).unwrap()
            }
        });
        let (kind, body) = body.map_or((None, None), |(kind, body)| (kind, Some(body)));
        Line { method, path, kind, body }
    }

    fn curl(&self, url: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "-i", "-N", "-g", "--path-as-is", "--max-time", "20"]);
        match self.method {
            "HEAD" => curl.arg("-I"),
            method => curl.args(["-X", method]),
        };
        if let Some(kind) = self.kind {
            curl.args(["-H", &format!("Content-Type: {kind}")]);
        }
        if let Some(body) = self.body {
            curl.args(["--data-binary", body]);
        }
        let target = match self.path.strip_prefix('~') {
            Some(path) => format!("{url}{path}"),
            None => format!("{url}/v2/keys{}", self.path),
        };
        curl.arg(target);
        curl
    }
}

/// Status, headers and body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Response {
    fn read(output: &[u8]) -> Option<Response> {
        let text = String::from_utf8_lossy(output).replace("HTTP/1.1 100 Continue\r\n\r\n", "");
        let (head, body) = text.split_once("\r\n\r\n")?;
        let mut lines = head.lines();
        let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
        let header = |line: &str| {
            let (name, value) = line.split_once(':')?;
            Some((name.to_ascii_lowercase(), value.trim().to_owned()))
        };
        let mut headers: Vec<_> = lines.filter_map(header).collect();
        headers.sort();
        Some(Response { status, headers, body: body.to_owned() })
    }

    pub fn header(&self, name: &str) -> &str {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).unwrap_or_default()
    }

    /// The response without server-specific values: times, the cluster ID and the raft position.
    pub fn seen(&self) -> String {
        let has_time = self.body.contains("\"expiration\"");
        let masked = |(name, value): &(String, String)| match name.as_str() {
            "date" => None,
            // Timestamps vary in length because trailing zeros are omitted.
            "content-length" if has_time => None,
            "x-raft-index" | "x-raft-term" => {
                Some(format!("{name}: {}", value.parse::<u64>().is_ok()))
            }
            "x-etcd-cluster-id" => {
                Some(format!("{name}: {}", u64::from_str_radix(value, 16).is_ok()))
            }
            _ => Some(format!("{name}: {value}")),
        };
        let headers: Vec<String> = self.headers.iter().filter_map(masked).collect();
        format!("{}\n{}\n{}", self.status, headers.join("\n"), without_times(&self.body))
    }
}

/// Masks timestamps, keeping their format, and TTLs, keeping their sign.
pub fn without_times(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find("\"expiration\":\"") {
        let (before, from) = rest.split_at(at);
        let (time, behind) = from["\"expiration\":\"".len()..].split_once('"').unwrap();
        let is_utc = time.len() >= 20 && time.ends_with('Z') && time.as_bytes()[10] == b'T';
        out.push_str(&format!("{before}\"expiration\":{is_utc}"));
        rest = behind;
        if let Some(behind) = rest.strip_prefix(",\"ttl\":") {
            let end = behind.find(',').unwrap();
            out.push_str(if behind.starts_with('-') { ",past" } else { ",to come" });
            rest = &behind[end..];
        }
    }
    out + rest
}

/// Sends one request and reads its whole response.
pub fn ask(url: &str, line: &str) -> Response {
    try_ask(url, line).unwrap_or_else(|why| panic!("{line}: {why}"))
}

/// Waits until `key` expires. `put` is the response to the last write of the key.
pub fn wait_for_expiry(url: &str, key: &str, put: &Response) {
    let next = put.header("x-etcd-index").parse::<u64>().unwrap() + 1;
    let event = ask(url, &format!("GET {key}?wait=true&waitIndex={next}")).body;
    assert!(event.contains("\"action\":\"expire\""), "{key} did not expire: {event}");
}

/// Like `ask`, but returns an error if there is no response.
pub fn try_ask(url: &str, line: &str) -> Result<Response, String> {
    let output = Line::parse(line).curl(url).output().unwrap();
    let reported = || String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        Response::read(&output.stdout).ok_or_else(reported)
    } else {
        Err(reported())
    }
}

/// A streaming response. It does not use curl, which holds back the headers until more data arrives.
pub struct StreamingResponse(TcpStream);

impl StreamingResponse {
    /// Sends the request and waits for the response headers.
    pub fn begin(url: &str, line: &str) -> StreamingResponse {
        let host = url.strip_prefix("http://").unwrap();
        let path = line.strip_prefix("GET ").unwrap();
        let mut stream = TcpStream::connect(host).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let ask =
            format!("GET /v2/keys{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(ask.as_bytes()).unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            head.push(byte[0]);
        }
        assert!(head.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&head));
        StreamingResponse(stream)
    }

    /// Reads events until the server ends the response.
    pub fn rest(mut self) -> String {
        let mut text = Vec::new();
        self.0.read_to_end(&mut text).unwrap();
        events(&text)
    }

    /// Returns the events received so far, and disconnects.
    pub fn leave(mut self) -> String {
        self.0.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let mut text = Vec::new();
        // The read ends with a timeout error, because the server keeps the stream open.
        let _ = self.0.read_to_end(&mut text);
        events(&text)
    }
}

/// The lines of a chunked body, without the chunk lengths.
fn events(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let lines = text.lines().filter(|line| line.starts_with('{'));
    lines.map(|line| format!("{line}\n")).collect()
}
