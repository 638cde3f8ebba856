package io.leasehold;

import java.time.Duration;

/** The options of an idempotent call. {@code null} stands for the default. Only the starter sets the last two. */
record CallOptions(
        String fingerprint,
        Duration waitFor,
        Duration remember,
        boolean isForever,
        Duration ttl,
        String note,
        String canonical,
        String function) {
    static final CallOptions DEFAULTS = new CallOptions(null, null, null, false, null, null, null, null);

    CallOptions withFingerprint(String value) {
        return new CallOptions(value, waitFor, remember, isForever, ttl, note, canonical, function);
    }

    CallOptions withWait(Duration value) {
        return new CallOptions(fingerprint, value, remember, isForever, ttl, note, canonical, function);
    }

    CallOptions withRemember(Duration value) {
        return new CallOptions(fingerprint, waitFor, value, false, ttl, note, canonical, function);
    }

    CallOptions withRememberForever() {
        return new CallOptions(fingerprint, waitFor, null, true, ttl, note, canonical, function);
    }

    CallOptions withTtl(Duration value) {
        return new CallOptions(fingerprint, waitFor, remember, isForever, value, note, canonical, function);
    }

    CallOptions withNote(String value) {
        return new CallOptions(fingerprint, waitFor, remember, isForever, ttl, value, canonical, function);
    }

    CallOptions describedAs(String method, String content) {
        return new CallOptions(fingerprint, waitFor, remember, isForever, ttl, note, content, method);
    }

    Request write(Request request) {
        request.text(fingerprint).duration(waitFor);
        if (isForever) {
            request.text("FOREVER");
        } else {
            request.text("FOR").duration(remember);
        }
        return request.duration(ttl).text(canonical).text(note);
    }
}
