/** Leasehold for Spring Boot: a client from {@code leasehold.*} properties, and {@link io.leasehold.spring.Locked}. */
package io.leasehold.spring;
