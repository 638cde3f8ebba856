package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.RedisServer;
import io.leasehold.support.WithClients;
import java.time.Duration;
import org.junit.jupiter.api.Test;

/** An election names its leader. */
class LeaderTest extends WithClients {
    @Test
    void theLeaderIsTheHolderOfTheTermAndNoCandidate() throws Exception {
        Election election = other.election("indexer");
        assertThat(election.leader()).isEmpty();
        try (Term term = client.election("indexer").note("10.0.0.7:80").campaign()) {
            var candidate = election.note("10.0.0.8:80").campaignAsync();
            awaitWaiters("indexer", 1);
            assertThat(election.leader()).get().returns("10.0.0.7:80", Holder::note)
                    .returns(term.token(), Holder::token).returns(ProcessHandle.current().pid(), Holder::pid);
            candidate.cancel(false);
            awaitWaiters("indexer", 0);
        }
        assertThat(election.leader()).isEmpty();
    }

    @Test
    void aReaderIsNoLeader() throws Exception {
        try (Lease reader = client.readLock("indexer").acquire()) {
            assertThat(other.election(reader.name()).leader()).isEmpty();
        }
    }

    @Test
    void anErrorIsNotAnEmptyAnswer() throws Exception {
        assertThatThrownBy(client.election("")::leader).isInstanceOf(ConfigException.class);
        try (RedisServer redis = new RedisServer(directory);
                Leasehold cutOff = Leasehold.builder().url(redis.url()).timeout(Duration.ofMillis(200)).connect()) {
            redis.kill();
            assertThatThrownBy(cutOff.election("indexer")::leader).isInstanceOf(StoreException.class);
        }
    }
}
