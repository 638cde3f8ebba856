package io.leasehold;

import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.Base64;
import java.util.Collections;

/** Turns Java's trust stores into the PEM text that the engine reads. */
final class TrustStores {
    private static final int PEM_LINE_LENGTH = 64;

    private TrustStores() {
    }

    /** Reads a JKS or PKCS #12 file. */
    static String toPem(Path file, char[] password) {
        try {
            return toPem(KeyStore.getInstance(file.toFile(), password));
        } catch (IOException | GeneralSecurityException | IllegalArgumentException error) {
            ConfigException failure = ConfigException.of(
                    "cannot use the trust store " + file + ": " + error.getMessage(),
                    "give a JKS or PKCS #12 file and its password; for PEM, write ca= in the URL");
            failure.initCause(error);
            throw failure;
        }
    }

    /** Like Java's own trust manager, this also trusts the certificates of the store's keys. */
    static String toPem(KeyStore store) {
        Base64.Encoder encoder = Base64.getMimeEncoder(PEM_LINE_LENGTH, new byte[] {'\n'});
        StringBuilder pem = new StringBuilder();
        try {
            for (String alias : Collections.list(store.aliases())) {
                Certificate certificate = store.getCertificate(alias);
                if (certificate != null) {
                    pem.append("-----BEGIN CERTIFICATE-----\n").append(encoder.encodeToString(certificate.getEncoded()))
                            .append("\n-----END CERTIFICATE-----\n");
                }
            }
        } catch (GeneralSecurityException error) {
            throw new IllegalArgumentException("cannot read the trust store: " + error.getMessage(), error);
        }
        if (pem.isEmpty()) {
            throw new IllegalArgumentException("the trust store shows no certificate; was its password given?");
        }
        return pem.toString();
    }
}
