package httpconn

const FailureLimit = failureLimit
