package page

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// Drive runs the program of docs/guide/http-service.md and sends it SIGTERM during a request. The request must still succeed.
func Drive() {
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	addr := free.Addr().String()
	free.Close()
	os.Setenv("LISTEN", addr)
	os.Setenv("QUORUM_STORES", "redis://redis-a:6379?name=a redis://redis-b:6379?name=b redis://redis-c:6379?name=c")
	os.Setenv("ORDERS_REDIS", "127.0.0.1:7001") // replaced with a fourth server
	data := redis.NewClient(&redis.Options{Addr: os.Getenv("ORDERS_REDIS")})
	defer data.Close()

	exited := make(chan struct{})
	go func() { Main(); close(exited) }()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, ExpectContinueTimeout: time.Minute}}
	isReady := func() bool {
		response, err := client.Get("http://" + addr + "/ready")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}
	post := func(body io.Reader, want int) {
		request := must(http.NewRequest(http.MethodPost, "http://"+addr+"/orders/42/items", body))
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header.Set("Expect", "100-continue") // the body is read only once the handler holds the lock
		response := must(client.Do(request))
		defer response.Body.Close()
		if response.StatusCode != want {
			log.Fatalf("status %d, want %d: %s", response.StatusCode, want, must(io.ReadAll(response.Body)))
		}
	}

	await("the service to be ready", isReady)
	post(strings.NewReader("item=book"), http.StatusOK)

	body, upload := io.Pipe()
	go func() {
		must(io.WriteString(upload, "item="))
		post(strings.NewReader("item=rejected"), http.StatusLocked)
		if err := must(os.FindProcess(os.Getpid())).Signal(syscall.SIGTERM); err != nil {
			log.Fatal(err)
		}
		await("the listener to close", func() bool { return !isReady() })
		must(io.WriteString(upload, "pen"))
		upload.Close()
	}()
	post(body, http.StatusOK)
	<-exited
	if order := must(data.Get(context.Background(), "order:42").Result()); order != "book\npen\n" {
		log.Fatalf("the order is %q, want a book and a pen", order)
	}
}

func await(what string, done func() bool) {
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatal("timed out waiting for ", what)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
