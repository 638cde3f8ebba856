package io.leasehold;

/** The settings of a client that its replies and leases need. */
record ClientSettings(Namespace namespace, boolean isStrict) {
    static final ClientSettings NONE = new ClientSettings(Namespace.NONE, false);
}
