// Rounds in which this process is one of several that contend for a lock, as in src/round.rs.

package main

import (
	"context"
	"encoding/binary"
	"io"
	"log"
	"os"
	"syscall"
	"time"
)

func runContendedRound(locks client, round request) result {
	baton, err := os.OpenFile(round.Baton, os.O_RDWR, 0)
	if err != nil {
		log.Fatal(err)
	}
	defer baton.Close()
	length := time.Duration(round.Millis) * time.Millisecond
	// A deadline would also shorten the lock's TTL.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	time.AfterFunc(length, cancel)
	var latencies []time.Duration
	changes := 0
	for {
		since := time.Now()
		_, release, err := locks.wait(ctx, round.Name)
		if err != nil {
			if ctx.Err() == nil {
				log.Fatal(err)
			}
			break
		}
		changed := recordHolder(baton)
		hold(time.Duration(round.HoldMs) * time.Millisecond)
		release()
		if ctx.Err() != nil {
			break
		}
		if changed {
			changes++
		}
		latencies = append(latencies, time.Since(since))
	}
	summary := summarize(latencies, length)
	summary.Least = summary.Pairs
	summary.Most = summary.Pairs
	summary.Changes = changes
	return summary
}

// recordHolder returns whether the previous holder was another process.
func recordHolder(baton *os.File) bool {
	me := uint64(os.Getpid())
	last := make([]byte, 8)
	if _, err := baton.ReadAt(last, 0); err != nil && err != io.EOF {
		log.Fatal(err)
	}
	if _, err := baton.WriteAt(binary.NativeEndian.AppendUint64(nil, me), 0); err != nil {
		log.Fatal(err)
	}
	return binary.NativeEndian.Uint64(last) != me
}

// hold sleeps more precisely than time.Sleep, which can add a millisecond.
func hold(duration time.Duration) {
	left := syscall.NsecToTimespec(duration.Nanoseconds())
	for syscall.Nanosleep(&left, &left) == syscall.EINTR {
	}
}
