package io.leasehold.spring;

import io.leasehold.Lease;

/** A lease that an annotation has acquired, and how it holds its names. */
record Holding(Lease lease, Access access) {
}
