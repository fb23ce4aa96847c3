//! HTTP service: requests of module authors and buyers, and the responses.

mod access;
mod compilers;
mod confined;
mod control;
mod fairness;
mod heads;
mod isolation;
mod links;
mod log;
mod metrics;
mod modules;
mod names;
mod openapi;
mod prices;
mod proxied;
mod remedies;
mod revoked;
mod tokens;
mod shutdown;
mod signals;
mod slices;
mod tasks;
mod tiers;
mod unread;
mod videos;
mod weights;
