package io.leasehold;

import java.time.Duration;

/** The options of an idempotent call. {@code null} stands for the default. Only the starter sets the last two. */
record CallOptions(
        Fingerprint fingerprint,
        Duration waitFor,
        Remember remember,
        Duration atMost,
        Duration ttl,
        String note,
        boolean withoutDb,
        boolean verbatim,
        String canonical,
        String function) {
    static final CallOptions DEFAULTS =
            new CallOptions(null, null, new Remember.For(null), null, null, null, false, false, null, null);

    /** The option's text, which may be absent. */
    record Fingerprint(String content) {
        /** {@code option} is {@code null} for a call that has none. */
        static Request write(Fingerprint option, Request request) {
            return request.flag(option != null).text(option == null ? null : option.content);
        }
    }

    /** How long a result is kept. */
    sealed interface Remember {
        record For(Duration time) implements Remember {
        }

        record Forever() implements Remember {
        }
    }

    CallOptions withFingerprint(String value) {
        return new CallOptions(
                new Fingerprint(value), waitFor, remember, atMost, ttl, note, withoutDb, verbatim, canonical, function);
    }

    CallOptions withWait(Duration value) {
        return new CallOptions(
                fingerprint, value, remember, atMost, ttl, note, withoutDb, verbatim, canonical, function);
    }

    CallOptions withRemember(Duration value) {
        return new CallOptions(
                fingerprint, waitFor, new Remember.For(value), atMost, ttl, note, withoutDb, verbatim, canonical,
                function);
    }

    CallOptions withRememberForever() {
        return new CallOptions(
                fingerprint, waitFor, new Remember.Forever(), atMost, ttl, note, withoutDb, verbatim, canonical,
                function);
    }

    CallOptions withAtMost(Duration value) {
        return new CallOptions(
                fingerprint, waitFor, remember, value, ttl, note, withoutDb, verbatim, canonical, function);
    }

    CallOptions withTtl(Duration value) {
        return new CallOptions(
                fingerprint, waitFor, remember, atMost, value, note, withoutDb, verbatim, canonical, function);
    }

    CallOptions withNote(String value) {
        return new CallOptions(
                fingerprint, waitFor, remember, atMost, ttl, value, withoutDb, verbatim, canonical, function);
    }

    CallOptions outsideTransactions() {
        return new CallOptions(
                fingerprint, waitFor, remember, atMost, ttl, note, true, verbatim, canonical, function);
    }

    CallOptions withVerbatim() {
        return new CallOptions(
                fingerprint, waitFor, remember, atMost, ttl, note, withoutDb, true, canonical, function);
    }

    CallOptions describedAs(String method, String content) {
        return new CallOptions(
                fingerprint, waitFor, remember, atMost, ttl, note, withoutDb, verbatim, content, method);
    }

    Request write(Request request) {
        Fingerprint.write(fingerprint, request).duration(waitFor);
        if (remember instanceof Remember.For limited) {
            request.text("FOR").duration(limited.time());
        } else {
            request.text("FOREVER");
        }
        return request.duration(atMost).duration(ttl).text(canonical).text(note);
    }
}
