package applications;

import tools.jackson.databind.JsonNode;

/** One line of the protocol. */
record Request(JsonNode json) {
    enum Mode { PLAIN, LENIENT, STRICT }

    Mode mode() {
        if (json.get("plain").asBoolean()) {
            return Mode.PLAIN;
        }
        return json.get("strict").asBoolean() ? Mode.STRICT : Mode.LENIENT;
    }

    boolean isPlain() {
        return mode() == Mode.PLAIN;
    }

    String store() {
        return json.get("store").asString();
    }

    String isolation() {
        return json.get("isolation").asString();
    }

    /** Returns the program's value of an axis in {@code axes/java.py}, or an empty string. */
    String option(String axis) {
        return json.get("options").path(axis).asString("");
    }

    boolean has(String axis, String value) {
        return option(axis).equals(value);
    }
}
