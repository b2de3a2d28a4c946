# An image with the command alone, CA certificates and an ordinary user: docker build -t quorum .
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /quorum ./cmd/quorum

FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /quorum /usr/local/bin/quorum
ENTRYPOINT ["quorum"]
