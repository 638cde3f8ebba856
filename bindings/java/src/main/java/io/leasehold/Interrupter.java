package io.leasehold;

/** Interrupts the thread that created it if a lease is lost, until it is stopped. */
final class Interrupter {
    private final Thread thread = Thread.currentThread();
    private Runnable endWatch = () -> { };
    private boolean stopped;
    private boolean wasInterrupted;
    private LeaseLostException loss;

    static Interrupter watch(Lease lease) {
        Interrupter interrupter = new Interrupter();
        interrupter.endWatch = lease.watch(interrupter::interrupt);
        return interrupter;
    }

    /** Takes back its interrupt, and returns the loss that caused it, or {@code null}. Only its thread calls this. */
    synchronized LeaseLostException stop() {
        if (!stopped && loss != null && !wasInterrupted) {
            Thread.interrupted();
        }
        stopped = true;
        endWatch.run();
        return loss;
    }

    private synchronized void interrupt(LeaseLostException lost) {
        if (!stopped) {
            loss = lost;
            wasInterrupted = thread.isInterrupted();
            thread.interrupt();
        }
    }
}
