//! Topics of NATS.

pub(super) use nexus_driver_nats::connect;
