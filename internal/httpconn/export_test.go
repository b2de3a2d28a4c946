package httpconn

const FailureLimit, MaxIdle = failureLimit, maxIdle
