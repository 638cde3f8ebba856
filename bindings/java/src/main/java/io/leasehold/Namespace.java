package io.leasehold;

/** What precedes the names of a client's locks in the store. It is empty if the client has none. */
record Namespace(String name) {
    static final Namespace NONE = new Namespace("");

    String addTo(String shortName) {
        return name.isEmpty() ? shortName : name + ":" + shortName;
    }

    String removeFrom(String fullName) {
        String prefix = addTo("");
        return fullName.startsWith(prefix) ? fullName.substring(prefix.length()) : fullName;
    }
}
