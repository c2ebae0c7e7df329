//! Serves the Unix socket. Each request is recorded, and then answered or given its fault.

use crate::cln_fake::fault::Fault;
use crate::cln_fake::{Inner, answer, pay};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

/// Listens until the task is aborted.
pub(crate) fn listen(inner: Arc<Inner>, path: &Path) -> tokio::task::JoinHandle<()> {
    let listener = UnixListener::bind(path).unwrap();
    tokio::spawn(async move {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            connections.spawn(serve(Arc::clone(&inner), stream));
        }
    })
}

async fn serve(inner: Arc<Inner>, mut stream: UnixStream) {
    let mut bytes = Vec::new();
    let mut chunk = [0; 4_096];
    loop {
        let length = stream.read(&mut chunk).await.unwrap_or(0);
        if length == 0 {
            return;
        }
        bytes.extend_from_slice(&chunk[..length]);
        let Ok(request) = serde_json::from_slice::<Value>(&bytes) else { continue };
        bytes.clear();
        if !reply(&inner, &mut stream, &request).await {
            return;
        }
    }
}

async fn dispatch(inner: &Inner, method: &str, params: &Value) -> answer::Answer {
    let interceptor = inner.interceptor.lock().unwrap().clone();
    if let Some(interceptor) = interceptor {
        let method = method.to_owned();
        let params = params.clone();
        let intercepted = tokio::task::spawn_blocking(move || interceptor(&method, &params));
        if let Some(result) = intercepted.await.unwrap() {
            return Ok(result);
        }
    }
    if let Some(accounts) = inner.accounts.lock().unwrap().as_mut()
        && let Some(answer) = accounts.answer(method, params)
    {
        return answer;
    }

    let mut result = match pay::answer(inner, method, params).await {
        Some(answer) => answer,
        None => answer::answer(&mut inner.node.lock().unwrap(), method, params),
    }?;
    if method == "listpeerchannels" {
        let fields = inner.channel_fields.lock().unwrap();
        for channel in result["channels"].as_array_mut().unwrap() {
            if let Some(extra) = fields[channel["short_channel_id"].as_str().unwrap()].as_object() {
                channel.as_object_mut().unwrap().extend(extra.clone());
            }
        }
    }
    Ok(result)
}

/// Answers one request, and returns whether the connection stays open.
async fn reply(inner: &Inner, stream: &mut UnixStream, request: &Value) -> bool {
    let method = request["method"].as_str().unwrap_or_default().to_owned();
    let mut fault = inner.faults.lock().unwrap().take(&method);
    inner.calls.lock().unwrap().push(method.clone());
    if fault == Some(Fault::Held) {
        fault = inner.gate.hold(&method).await;
    }

    match &fault {
        Some(Fault::CutBefore) => return false,
        Some(Fault::HangAfter) => {
            let _ = dispatch(inner, &method, &request["params"]).await;
            std::future::pending().await
        }
        Some(Fault::Hang) => std::future::pending().await,
        Some(Fault::Slow(pause)) => tokio::time::sleep(*pause).await,
        _ => {}
    }

    let answer = match &fault {
        Some(Fault::Refuse(code, message)) => Err((*code, (*message).to_owned())),
        _ if request["jsonrpc"] != "2.0" => Err((-32_600, "no JSON-RPC 2.0".to_owned())),
        _ => dispatch(inner, &method, &request["params"]).await,
    };

    let id = &request["id"];
    let response = match answer {
        Ok(result) => json!({"jsonrpc": "2.0", "id": id, "result": result}),
        Err((code, message)) => {
            let mut error = json!({"code": code, "message": message});
            if method == "waitsendpay" {
                error["data"] = pay::error_data(inner, &request["params"]);
            }
            json!({"jsonrpc": "2.0", "id": id, "error": error})
        }
    };
    let text = format!("{response}\n\n");
    let response_text = match fault {
        Some(Fault::CutAfter) => return false,
        Some(Fault::CutWithin) => {
            let _ = stream.write_all(&text.as_bytes()[..text.len() / 2]).await;
            return false;
        }
        Some(Fault::Garbage) => "{\"id\": nonsense}\n\n".to_owned(),
        Some(Fault::WrongId) => "{\"id\":\"other\",\"result\":{}}\n\n".to_owned(),
        Some(Fault::Endless) => {
            let blanks = vec![b' '; 1 << 16];
            while stream.write_all(&blanks).await.is_ok() {}
            return false;
        }
        _ => text,
    };
    stream.write_all(response_text.as_bytes()).await.is_ok()
}
