package io.leasehold.spring;

import io.leasehold.Leasehold;

/** A bean that changes the options of the starter's client, for example to give it a password callback. */
@FunctionalInterface
public interface LeaseholdBuilderCustomizer {
    /**
     * Changes the options.
     *
     * @param builder a builder that already has those of the properties
     */
    void customize(Leasehold.Builder builder);
}
