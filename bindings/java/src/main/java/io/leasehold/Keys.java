package io.leasehold;

import java.util.HashMap;
import java.util.Map;

/** Refuses the key of a call or a job that was made of an absent value. */
final class Keys {
    private Keys() {
    }

    /** {@code owner} is what the error calls the call or the job. */
    static void check(String key, String owner) {
        // The name is both an identity and a label. Java has no one text for an object.
        Request request = new Request().text(Request.wellFormed(key)).text(owner).text(owner).text("null").text(null);
        Reply findings = Native.invoke(Native::checkKey, Native.NO_HANDLE, request);
        for (long left = findings.number(); left > 0; left--) {
            String mistake = findings.text();
            // A refusal comes every time, so its place does not matter.
            findings.text();
            Mistakes.atCaller(mistake, Mistakes.Moment.BEFORE, false, readDetails(findings));
        }
    }

    private static Map<String, String> readDetails(Reply reply) {
        Map<String, String> details = new HashMap<>();
        for (long left = reply.number(); left > 0; left--) {
            details.put(reply.text(), reply.text());
        }
        return details;
    }
}
