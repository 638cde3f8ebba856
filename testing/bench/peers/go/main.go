// Command peers benchmarks redsync or rueidislock. See src/protocol.rs for the protocol.
//
//	peers redsync|rueidislock HOST:PORT...
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

type request struct {
	Tasks  int   `json:"tasks"`
	Millis int64 `json:"millis"`
	// A contended round has these as well.
	Name   string `json:"name"`
	Baton  string `json:"baton"`
	HoldMs int64  `json:"hold_ms"`
}

type result struct {
	Pairs   int   `json:"pairs"`
	Least   int   `json:"least"`
	Most    int   `json:"most"`
	Changes int   `json:"changes"`
	Spent   int64 `json:"spent_us"`
	P50     int64 `json:"p50_us"`
	P99     int64 `json:"p99_us"`
}

type client struct {
	// pair acquires and releases a lock that nobody else wants.
	pair func(name string) error
	// wait acquires a busy lock. It is nil if the library is not measured under contention.
	wait func(ctx context.Context, name string) (context.Context, context.CancelFunc, error)
}

var clients = map[string]func(addresses []string) (client, error){
	"redsync":     openRedsync,
	"rueidislock": openRueidislock,
}

var orders atomic.Int64

// With several addresses, redsync runs Redlock.
func openRedsync(addresses []string) (client, error) {
	var pools []redsyncredis.Pool
	for _, address := range addresses {
		node := redis.NewClient(&redis.Options{Addr: address})
		if err := node.Ping(context.Background()).Err(); err != nil {
			return client{}, err
		}
		pools = append(pools, goredis.NewPool(node))
	}
	locks := redsync.New(pools...)
	pair := func(name string) error {
		mutex := locks.NewMutex(name)
		if err := mutex.Lock(); err != nil {
			return err
		}
		_, err := mutex.Unlock()
		return err
	}
	return client{pair: pair}, nil
}

func openRueidislock(addresses []string) (client, error) {
	// Its README gives these settings for one server of version 7.0.5 or later.
	locks, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption:   rueidis.ClientOption{InitAddress: addresses},
		KeyMajority:    1,
		NoLoopTracking: true,
	})
	if err != nil {
		return client{}, err
	}
	pair := func(name string) error {
		for {
			// An attempt times out after 20 ms. WithContext would then wait for a release by someone else.
			_, release, err := locks.TryWithContext(context.Background(), name)
			if err == nil {
				release()
			}
			if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rueidislock.ErrNotLocked) {
				return err
			}
		}
	}
	return client{pair: pair, wait: locks.WithContext}, nil
}

func runRound(locks client, round request) result {
	if round.Baton != "" {
		return runContendedRound(locks, round)
	}
	begun := time.Now()
	until := begun.Add(time.Duration(round.Millis) * time.Millisecond)
	latencies := make([][]time.Duration, round.Tasks)
	var tasks sync.WaitGroup
	for task := range latencies {
		tasks.Go(func() {
			for since := time.Now(); since.Before(until); since = time.Now() {
				if err := locks.pair("order:" + strconv.FormatInt(orders.Add(1), 10)); err != nil {
					log.Fatal(err)
				}
				latencies[task] = append(latencies[task], time.Since(since))
			}
		})
	}
	tasks.Wait()
	spent := time.Since(begun)
	return summarize(slices.Concat(latencies...), spent)
}

func summarize(all []time.Duration, spent time.Duration) result {
	if len(all) == 0 {
		return result{Spent: spent.Microseconds()}
	}
	slices.Sort(all)
	percentile := func(share int) int64 { return all[len(all)*share/100].Microseconds() }
	return result{Pairs: len(all), Spent: spent.Microseconds(), P50: percentile(50), P99: percentile(99)}
}

func main() {
	if len(os.Args) < 3 || clients[os.Args[1]] == nil {
		log.Fatal("usage: peers redsync|rueidislock HOST:PORT...")
	}
	locks, err := clients[os.Args[1]](os.Args[2:])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	requests, results := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for err == nil {
		var round request
		if err = requests.Decode(&round); err == nil {
			err = results.Encode(runRound(locks, round))
		}
	}
	if err != io.EOF {
		log.Fatal(err)
	}
}
