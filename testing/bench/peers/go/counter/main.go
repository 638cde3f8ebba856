// Command counter increments a counter under a redsync lock, for RedsyncTest in bindings/java. There,
// CounterWorker.java has the protocol, and CounterFile.java the format.
//
//	counter COUNTER KEY HOST:PORT...
package main

import (
	"errors"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"github.com/go-redsync/redsync/v4"
	pools "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const entryBytes = 64

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func increment(counter *os.File) error {
	info, err := counter.Stat()
	if err != nil {
		return err
	}
	entry := make([]byte, entryBytes)
	if _, err := counter.ReadAt(entry, info.Size()-entryBytes); err != nil {
		return err
	}
	var worker string
	var value int64
	if _, err := fmt.Sscan(string(entry), &worker, &value); err != nil {
		return err
	}
	if exists("stall") {
		fmt.Println("stalled")
		for exists("stall") {
			time.Sleep(5 * time.Millisecond)
		}
	}
	time.Sleep(5 * time.Millisecond)
	// redsync has no fencing token.
	_, err = fmt.Fprintf(counter, "%-15s %15d %31d\n", "redsync", value+1, 0)
	return err
}

func takeTurn(mutex *redsync.Mutex, counter *os.File) error {
	if err := mutex.Lock(); err != nil {
		return err
	}
	if err := increment(counter); err != nil {
		return err
	}
	if wasHeld, err := mutex.Unlock(); !wasHeld {
		return errors.Join(errors.New("the lock was lost"), err)
	}
	return nil
}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: counter COUNTER KEY HOST:PORT...")
	}
	counter, err := os.OpenFile(os.Args[1], os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		log.Fatal(err)
	}
	var servers []pools.Pool
	for _, address := range os.Args[3:] {
		servers = append(servers, goredis.NewPool(redis.NewClient(&redis.Options{Addr: address})))
	}
	// redsync does not renew a lock, so the expiry must outlast any turn.
	mutex := redsync.New(servers...).NewMutex(os.Args[2],
		redsync.WithExpiry(30*time.Second),
		redsync.WithTries(math.MaxInt),
		redsync.WithRetryDelayFunc(func(int) time.Duration { return rand.N(20 * time.Millisecond) }))

	fmt.Println("ready")
	for !exists("stop") {
		if !exists("pause") {
			if err := takeTurn(mutex, counter); err != nil {
				log.Fatal(err)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}
