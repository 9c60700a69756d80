use super::*;

/// A server that echoes each request's body, and records the bodies that arrived complete.
struct Echo {
    link: FaultyLink,
    heard: Arc<Mutex<Vec<Bytes>>>,
}

impl Echo {
    async fn start() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let server = listener.local_addr().unwrap();
        let heard = Arc::new(Mutex::new(Vec::new()));
        let hearing = heard.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let hearing = hearing.clone();
                let echo = service_fn(move |request: Request<Incoming>| {
                    let hearing = hearing.clone();
                    async move {
                        let body = whole(request.into_body()).await?;
                        hearing.lock().push(body.clone());
                        io::Result::Ok(Response::new(full(body)))
                    }
                });
                let serving = auto::Builder::new(TokioExecutor::new());
                tokio::spawn(async move {
                    let _ = serving.serve_connection(TokioIo::new(socket), echo).await;
                });
            }
        });
        let link = FaultyLink::to(server).await;
        Self { link, heard }
    }

    async fn ask(&self, version: Version) -> io::Result<(u16, Bytes)> {
        let asking = State {
            server: self.link.address(),
            asked: AtomicUsize::new(0),
            choose: Mutex::new(Box::new(|_| Fault::None)),
        };
        let mut request = Request::new(full("12345678".into()));
        *request.version_mut() = version;
        *request.method_mut() = Method::PUT;
        *request.uri_mut() = Uri::from_static("http://server/thing");
        let answer = asking.pass(request).await?;
        Ok((answer.status().as_u16(), whole(answer.into_body()).await?))
    }

    /// What the caller and the server see of one request that meets `fault`.
    async fn sees(&self, fault: Fault) -> (Option<(u16, Bytes)>, usize) {
        let mut seen = Vec::new();
        for version in [Version::HTTP_11, Version::HTTP_2] {
            self.heard.lock().clear();
            self.link.next([fault]);
            let answer = self.ask(version).await.ok();
            seen.push((answer, self.heard.lock().len()));
        }
        assert_eq!(seen[0], seen[1], "both versions of HTTP see the same");
        seen.swap_remove(0)
    }
}

#[tokio::test]
async fn each_fault_loses_what_it_says() {
    let echo = Echo::start().await;
    let whole = Some((200, Bytes::from("12345678")));
    let busy = Fault::Refused {
        status: 503,
        retry_after: Some(1),
    };
    let delayed = Fault::Delayed(Duration::from_millis(1));
    for (fault, answer, heard) in [
        (Fault::None, whole.clone(), 1),
        (delayed, whole.clone(), 1),
        (busy, Some((503, Bytes::new())), 0),
        (Fault::Lost, None, 0),
        (Fault::HalfAsked, None, 0),
        (Fault::AnswerLost, None, 1),
        (Fault::HalfAnswered, None, 1),
        (Fault::Twice, whole, 2),
    ] {
        assert_eq!(echo.sees(fault).await, (answer, heard), "{fault:?}");
    }
}

#[tokio::test]
async fn a_healed_link_passes_everything() {
    let echo = Echo::start().await;
    echo.link.choose(|_| Fault::Lost);
    assert!(echo.ask(Version::HTTP_11).await.is_err());
    echo.link.heal();
    assert!(echo.ask(Version::HTTP_11).await.is_ok());
    assert_eq!(echo.link.asked(), 2);
}
