//! HTTP on the client port, compared with etcd 3.7.4: the gateway, health and metrics endpoints, and CORS.

mod curl;
mod dashboards;
mod gateway;
mod health_pages;
mod metric_names;
mod metric_updates;
mod patroni;
mod raw;
mod request_times;
mod scrape;
mod streams;
mod websocket;
