// Command workload is what the pods of the Kubernetes test run.
//
//	workload              wait for SIGTERM
//	workload hold DIR     hold locks and write a log with fsync; report on port 8080
//	workload watch DIR    print the inotify events of DIR
//	workload check DIR N  verify that the locks are held and the log has N records
//	workload stat PATH N  print the time of one stat, out of N
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) == 4 {
		n, err := strconv.Atoi(os.Args[3])
		must(err)
		map[string]func(string, int){"check": check, "stat": stat}[os.Args[1]](os.Args[2], n)
		return
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if len(os.Args) == 3 {
		go map[string]func(string){"hold": hold, "watch": watch}[os.Args[1]](os.Args[2])
	}
	<-stop
}

func open(path string) int {
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CREAT, 0o666)
	must(err)
	return fd
}

func tryLocks(dir string) (flock, fcntl error) {
	fd := open(dir + "/lock")
	return syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB),
		syscall.FcntlFlock(uintptr(fd), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
}

func record(n int) []byte { return fmt.Appendf(nil, "%015d\n", n) }

func hold(dir string) {
	syscall.Umask(0o007) // another user of the group checks the files
	must(errors.Join(tryLocks(dir)))
	var mu sync.Mutex
	var report struct {
		Records int           // that are durable
		Errors  []string      // since the last request
		Pause   time.Duration // the longest write and fsync since the last request
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		must(json.NewEncoder(w).Encode(report))
		report.Errors, report.Pause = nil, 0
	})
	go func() { must(http.ListenAndServe(":8080", nil)) }()

	fd := open(dir + "/log")
	for range time.Tick(20 * time.Millisecond) {
		began, line := time.Now(), record(report.Records)
		_, err := syscall.Pwrite(fd, line, int64(report.Records*len(line)))
		if err == nil {
			err = syscall.Fsync(fd)
		}
		mu.Lock()
		report.Pause = max(report.Pause, time.Since(began))
		if err == nil {
			report.Records++
		} else if len(report.Errors) < 10 {
			report.Errors = append(report.Errors, err.Error())
		}
		mu.Unlock()
	}
}

func check(dir string, records int) {
	if flock, fcntl := tryLocks(dir); !errors.Is(flock, syscall.EAGAIN) || !errors.Is(fcntl, syscall.EAGAIN) {
		log.Fatalf("the locks are not held: flock: %v, fcntl: %v", flock, fcntl)
	}
	text, err := os.ReadFile(dir + "/log")
	must(err)
	for n := range records {
		var ok bool
		if text, ok = bytes.CutPrefix(text, record(n)); !ok {
			log.Fatalf("record %d of %d is %.16q", n, records, text)
		}
	}
}

// stat prints the best of 100 batches, which leaves out the time that other processes take.
func stat(path string, calls int) {
	best, batch := time.Hour, calls/100
	var st syscall.Stat_t
	for range 100 {
		began := time.Now()
		for range batch {
			must(syscall.Stat(path, &st))
		}
		best = min(best, time.Since(began))
	}
	fmt.Println(best / time.Duration(batch))
}

func watch(dir string) {
	watcher, err := fsnotify.NewWatcher()
	must(err)
	must(watcher.Add(dir))
	fmt.Println("watching")
	for {
		select {
		case event := <-watcher.Events:
			fmt.Println(event.Op, event.Name)
		case err := <-watcher.Errors:
			must(err)
		}
	}
}
